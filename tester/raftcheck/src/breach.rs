//! The result of a check. A [`Breach`] becomes a [`Violation`](crate::Violation) once it is
//! attributed to a server.

/// A broken invariant.
#[derive(Debug)]
pub(crate) struct Breach {
    pub(crate) rule: &'static str,
    /// The log index at which it is broken, if it concerns one entry.
    pub(crate) index: Option<u64>,
    pub(crate) detail: String,
    /// See [`Violation::is_safety`](crate::Violation::is_safety).
    pub(crate) is_safety: bool,
}

impl Breach {
    /// Whether the detail already includes a guess at the cause.
    pub(crate) fn has_hint(&self) -> bool {
        self.detail.contains("\nhint:")
    }
}

/// The result of a check. The error is boxed, so that the result fits into a register.
pub(crate) type Checked = Result<(), Box<Breach>>;

#[cold]
pub(crate) fn breach(rule: &'static str, detail: String) -> Checked {
    Err(Box::new(Breach { rule, index: None, detail, is_safety: true }))
}

/// A violation that concerns the entry at `index`. The report then tells the history of that entry.
#[cold]
pub(crate) fn breach_at(rule: &'static str, index: u64, detail: String) -> Checked {
    Err(Box::new(Breach { rule, index: Some(index), detail, is_safety: true }))
}

/// Says of a failed check that it has seen no violation of safety.
pub(crate) fn not_safety(checked: Checked) -> Checked {
    checked.map_err(|breach| Box::new(Breach { is_safety: false, ..*breach }))
}

//! Tracks which operations a partial linearization contains. This is for decision procedures whose
//! state depends only on which operations are done, and not on their order.

/// The interval in which an operation may take effect, as positions in its partition.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) call: u32,
    pub(super) end: u32,
    /// The index of an operation that must precede this one, although their intervals overlap.
    pub(super) link: Option<usize>,
}

/// The set of operations that are done, that is, already linearized. An operation is identified by
/// the index of its [`Span`], and spans are sorted by call. To stay small, the set stores only its
/// boundary: every operation before `next` is done, except for those in `list`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Open {
    /// The first operation that cannot take effect yet, because it was called after an operation in
    /// `list` returned.
    pub(super) next: usize,
    /// The operations before `next` that are not done, in the order of their returns.
    pub(super) list: Vec<usize>,
}

impl Open {
    /// Creates the set in which no operation is done.
    pub(super) fn new(spans: &[Span]) -> Open {
        let mut open = Open { next: 0, list: Vec::new() };
        open.admit(spans);
        open
    }

    /// Returns the position of the earliest return among the operations that are not done. Only an
    /// operation that was called before that position can be linearized next.
    pub(super) fn horizon(&self, spans: &[Span]) -> u32 {
        self.list.first().map_or(u32::MAX, |first| spans[*first].end)
    }

    pub(super) fn is_done(&self, operation: usize) -> bool {
        operation < self.next && !self.list.contains(&operation)
    }

    /// The operations that real time allows to come next, in the order of their returns.
    pub(super) fn ready(&self, spans: &[Span]) -> impl Iterator<Item = usize> {
        self.list.iter().copied().filter(|at| spans[*at].link.is_none_or(|link| self.is_done(link)))
    }

    pub(super) fn finish(&mut self, operation: usize, spans: &[Span]) {
        self.list.retain(|open| *open != operation);
        self.admit(spans);
    }

    fn admit(&mut self, spans: &[Span]) {
        while let Some(span) = spans.get(self.next).filter(|span| span.call < self.horizon(spans)) {
            let place = self.list.partition_point(|open| spans[*open].end <= span.end);
            self.list.insert(place, self.next);
            self.next += 1;
        }
    }

    /// The approximate memory of a copy in a table, in bytes.
    pub(super) fn bytes(&self) -> usize {
        2 * size_of::<Open>() + self.list.len() * size_of::<usize>()
    }
}

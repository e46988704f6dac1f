//! Tracks which operations a partial linearization contains. This is for decision procedures whose
//! state depends only on which operations are done, and not on their order.
//!
//! ```text
//!   operation    0     1     2     3     4     5         sorted by call
//!               done  open  done  open   ^ next          4 was called after 1 or 3 returned
//! ```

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
/// boundary: every operation before `next` is done, except for those in `open`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Frontier {
    /// The first operation that cannot take effect yet, because it was called after an operation in
    /// `open` returned.
    pub(super) next: usize,
    /// The operations before `next` that are not done, in the order of their returns.
    pub(super) open: Vec<usize>,
}

impl Frontier {
    /// Creates the set in which no operation is done.
    pub(super) fn new(spans: &[Span]) -> Frontier {
        let mut frontier = Frontier { next: 0, open: Vec::new() };
        frontier.advance(spans);
        frontier
    }

    pub(super) fn done_count(&self) -> usize {
        self.next - self.open.len()
    }

    /// Returns the position of the earliest return among the operations that are not done. Only an
    /// operation that was called before that position can be linearized next.
    pub(super) fn horizon(&self, spans: &[Span]) -> u32 {
        self.open.first().map_or(u32::MAX, |first| spans[*first].end)
    }

    pub(super) fn is_done(&self, operation: usize) -> bool {
        operation < self.next && !self.open.contains(&operation)
    }

    /// The operations that real time allows to come next, in the order of their returns.
    pub(super) fn ready(&self, spans: &[Span]) -> impl Iterator<Item = usize> {
        self.open
            .iter()
            .copied()
            .filter(|operation| spans[*operation].link.is_none_or(|link| self.is_done(link)))
    }

    pub(super) fn mark_done(&mut self, operation: usize, spans: &[Span]) {
        self.open.retain(|other| *other != operation);
        self.advance(spans);
    }

    /// Opens the operations that were called before the [horizon](Self::horizon).
    fn advance(&mut self, spans: &[Span]) {
        while let Some(span) = spans.get(self.next).filter(|span| span.call < self.horizon(spans)) {
            let index = self.open.partition_point(|other| spans[*other].end <= span.end);
            self.open.insert(index, self.next);
            self.next += 1;
        }
    }

    /// The approximate memory of a copy in a B-tree, whose nodes may be half empty, in bytes.
    pub(super) fn bytes(&self) -> usize {
        2 * size_of::<Frontier>() + self.open.len() * size_of::<usize>()
    }
}

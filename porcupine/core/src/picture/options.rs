//! Titles, annotations and other additions to a page.

/// An event other than an operation, such as a network partition or a crash.
///
/// Annotations have rows of their own, one for each tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Annotation {
    /// The row of the annotation, such as `"nemesis"`.
    pub tag: String,
    /// The start, on the time axis of the operations.
    pub start: u64,
    /// The end; `None` for a point in time.
    pub end: Option<u64>,
    /// Whether to shade all rows between start and end, rather than only its own.
    pub span: bool,
    pub text: String,
    /// Long text, shown on a click.
    pub details: String,
    /// A CSS colour; the page chooses one if this is empty.
    pub color: String,
}

/// The options of a page.
#[derive(Clone, Copy, Debug, Default)]
pub struct PictureOptions<'a> {
    pub title: &'a str,
    pub annotations: &'a [Annotation],
    /// Operations to mark, such as those of an [`Explanation`](crate::Explanation).
    pub marked: &'a [usize],
    /// A text to show first, such as [`Explanation::text`](crate::Explanation::text).
    pub text: &'a str,
}

/// What the file of a history calls its clients and its operations.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// Gets the number of a client, and returns its name. With `None`, the page shows the number.
    pub name_of: &'a dyn Fn(i64) -> Option<String>,
    /// The line of each operation. Without it, the page shows the position in the history.
    pub lines: &'a [u32],
}

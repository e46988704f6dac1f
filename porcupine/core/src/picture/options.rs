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

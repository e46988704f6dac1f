//! Renders a history as one self-contained HTML page.
//!
//! Each client is a row, and each operation is a bar on a time axis. A line through the bars shows
//! a linearization, or the longest part of one. The page needs no network and no server. The key
//! `?` lists its commands.

mod data;
mod json;
mod options;
mod whole_texts;

pub use options::{Annotation, PictureOptions, Source};

use crate::check::Report;
use crate::history::Operation;
use crate::model::Model;

const PAGE: &str = include_str!("page.html");
/// The placeholder in the page that is replaced with the data.
const DATA_PLACEHOLDER: &str = "/*DATA*/null";

/// Draws a history that was checked with
/// [`check_operations_verbose`](crate::details::check_operations_verbose).
///
/// Also accepts the report of the plain check; the page then shows no linearizations.
pub fn picture<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    report: &Report,
    options: &PictureOptions<'_>,
) -> String {
    picture_of_file(model, history, report, options, &Source { name_of: &|_| None, lines: &[] })
}

/// Like [`picture`], for a history that was read from a file.
pub fn picture_of_file<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    report: &Report,
    options: &PictureOptions<'_>,
    source: &Source<'_>,
) -> String {
    let data = data::json(model, history, report, options, source);
    let (before, after) =
        PAGE.split_once(DATA_PLACEHOLDER).expect("the page has a place for its data");
    [before, &data, after].concat()
}

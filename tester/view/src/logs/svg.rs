//! The picture of the logs as an SVG figure. It has a light background of its own, so that it is
//! legible on light and dark pages alike, and it depends on nothing but the trace.
//!
//! ```text
//! at 1.485 s          1     2-40       log index              headings
//! S0  leader T3     [ 1 ]┃[ 1 … 1 ]    commit 1, applied 1    a row for each server
//!                     ▲
//! [ t ] term   ┃ commit index   ▲ last applied                legend
//! ```
//!
//! All sizes are in pixels, and `y` grows downwards.

use std::ops::Range;

use super::text::max_width;
use super::{Cell, Column, Picture, Row};
use crate::text::one_line;
use crate::time::as_seconds;

/// The colours of terms, which repeat. `page.html` has the same ones.
const TERM_COLOURS: [&str; 8] =
    ["#d9d9d9", "#b5e2b0", "#ffe28a", "#a9cdf5", "#f7c39b", "#d5bff0", "#9fe0dc", "#f5b9d6"];
const INK: &str = "#1b1d20";
const DIM_INK: &str = "#5f646c";
const CONFLICT_COLOUR: &str = "#c62828";
const SNAPSHOT_COLOUR: &str = "#dfe3e8";

const MARGIN: usize = 16;
/// The space between things that belong together, such as a symbol and its explanation.
const PADDING: usize = 6;
/// The width of a character of normal text and of a note, with room for wide fonts.
const CHAR_WIDTH: usize = 8;
const NOTE_CHAR_WIDTH: usize = 7;
/// The height of an entry's box.
const BOX_SIZE: usize = 28;
/// The distance of a box from the edges of its column.
const BOX_INSET: usize = 2;
/// The distance from the top of a box to the baseline of the text in it or beside it.
const BASELINE: usize = 19;
const ROW_HEIGHT: usize = 42;
const FIRST_ROW_Y: usize = 40;
const HEADINGS_Y: usize = FIRST_ROW_Y - 2 * PADDING;
/// The width of the marker for omitted columns.
const GAP_WIDTH: usize = 20;
/// The space between the last column and the summaries.
const SUMMARY_INDENT: usize = 14;

/// The horizontal positions that all rows share.
struct Grid {
    status_x: usize,
    /// From the left edge of the first column to the right edge of the last.
    log: Range<usize>,
    columns: Vec<Range<usize>>,
    summary_x: usize,
}

/// The border of an entry's box.
#[derive(Clone, Copy)]
enum Border {
    Committed,
    Uncommitted,
    Conflict,
}

/// The point of a text that its `x` coordinate refers to.
#[derive(Clone, Copy)]
enum Anchor {
    Start,
    Middle,
}

impl Picture {
    /// A complete SVG document.
    pub fn svg(&self) -> String {
        let grid = self.grid();
        let mut canvas = Canvas::default();
        self.draw_headings(&mut canvas, &grid);
        for (position, row) in self.rows.iter().enumerate() {
            self.draw_row(&mut canvas, &grid, row, FIRST_ROW_Y + position * ROW_HEIGHT);
        }
        let legend_y = FIRST_ROW_Y + self.rows.len() * ROW_HEIGHT + PADDING;
        let legend_end = self.draw_legend(&mut canvas, legend_y);

        let summary_width = max_width(self.rows.iter().map(Row::summary)) * NOTE_CHAR_WIDTH;
        let width = legend_end.max(grid.summary_x + summary_width) + MARGIN;
        canvas.into_document(width, legend_y + BOX_SIZE + MARGIN)
    }

    /// Makes each part of a row as wide as its widest content.
    fn grid(&self) -> Grid {
        let name_width = max_width(self.rows.iter().map(|row| &row.name)) * CHAR_WIDTH;
        let status_width = max_width(self.rows.iter().map(|row| &row.status)) * CHAR_WIDTH;
        let status_x = MARGIN + name_width + 2 * PADDING;
        let log_x = status_x + status_width + if self.is_cut_left { GAP_WIDTH } else { 0 };

        let mut columns = Vec::new();
        let mut x = log_x;
        for column in &self.columns {
            let min_width = if column.is_single() { BOX_SIZE + PADDING } else { 3 * BOX_SIZE };
            let width = min_width.max(column.heading().len() * CHAR_WIDTH + PADDING);
            columns.push(x..x + width);
            x += width;
        }

        let summary_x = x + SUMMARY_INDENT + if self.is_cut_right { GAP_WIDTH } else { 0 };
        Grid { status_x, log: log_x..x, columns, summary_x }
    }

    /// Draws the time and the indexes of the columns, with the focus in bold.
    fn draw_headings(&self, canvas: &mut Canvas, grid: &Grid) {
        canvas.add_note(
            MARGIN,
            HEADINGS_Y,
            Anchor::Start,
            &format!("at {:.3} s", as_seconds(self.time)),
        );
        canvas.add_note(grid.summary_x, HEADINGS_Y, Anchor::Start, "log index");

        for (&column, span) in self.columns.iter().zip(&grid.columns) {
            let x = span.start.midpoint(span.end);
            if self.focus.map(Column::single) == Some(column) {
                let style = r#"font-weight="bold" text-anchor="middle""#;
                canvas.add_text(x, HEADINGS_Y, style, &column.heading());
            } else {
                canvas.add_note(x, HEADINGS_Y, Anchor::Middle, &column.heading());
            }
        }

        if self.is_cut_left {
            canvas.add_note(grid.log.start - GAP_WIDTH / 2, HEADINGS_Y, Anchor::Middle, "…");
        }
        if self.is_cut_right {
            canvas.add_note(grid.log.end + GAP_WIDTH / 2, HEADINGS_Y, Anchor::Middle, "…");
        }
    }

    /// Draws one server. Its log is faded if it is down.
    fn draw_row(&self, canvas: &mut Canvas, grid: &Grid, row: &Row, y: usize) {
        canvas.add_text(MARGIN, y + BASELINE, r#"font-weight="bold""#, &row.name);
        canvas.add_note(grid.status_x, y + BASELINE, Anchor::Start, &row.status);

        canvas.add(format!(r#"<g opacity="{}">"#, if row.is_down { "0.5" } else { "1" }));
        self.draw_log(canvas, grid, row, y);
        canvas.add("</g>");

        canvas.add_note(grid.summary_x, y + BASELINE, Anchor::Start, &row.summary());
    }

    /// Draws one box for a server's snapshot and one for each other cell, and marks its indexes.
    fn draw_log(&self, canvas: &mut Canvas, grid: &Grid, row: &Row, y: usize) {
        let Some(indexes) = row.indexes else { return };

        if let Some(last) = row.cells.iter().rposition(|cell| *cell == Cell::Snapshot) {
            let span = inset(&(grid.log.start..grid.columns[last].end));
            let has_room = span.len() > ("snapshot".len() + 1) * CHAR_WIDTH;
            let label = if has_room { "snapshot" } else { "snap" };
            let style = format!(r#"rx="8" fill="{SNAPSHOT_COLOUR}" stroke="{INK}""#);
            canvas.add_box(span, y, &style, label, &format!("snapshot up to {}", indexes.base));
        }

        for ((cell, &column), span) in row.cells.iter().zip(&self.columns).zip(&grid.columns) {
            draw_cell(canvas, cell, column, inset(span), y);
            if column.last == indexes.commit {
                canvas.add_commit_mark(span.end, y);
            }
            if Some(column.last) == row.applied {
                let below_last_entry = span.end - (BOX_SIZE + PADDING) / 2;
                canvas.add_applied_mark(below_last_entry, y + BOX_SIZE + BOX_INSET);
            }
        }
    }

    /// Explains the symbols that the picture uses. Returns the right edge of the legend.
    fn draw_legend(&self, canvas: &mut Canvas, y: usize) -> usize {
        const BAR_WIDTH: usize = 4;
        const TRIANGLE_WIDTH: usize = 10;

        let mut x = MARGIN;
        if self.has_any_log() {
            canvas.add_legend_box(x, y, Border::Committed, "t");
            x = canvas.add_caption(x + BOX_SIZE, y, "term");

            canvas.add_commit_mark(x + BAR_WIDTH / 2, y);
            x = canvas.add_caption(x + BAR_WIDTH, y, "commit index");

            canvas.add_applied_mark(x + TRIANGLE_WIDTH / 2, y + (BOX_SIZE - PADDING) / 2);
            x = canvas.add_caption(x + TRIANGLE_WIDTH, y, "last applied");
        }
        if self.has_conflict() {
            canvas.add_legend_box(x, y, Border::Conflict, "");
            x = canvas.add_caption(x + BOX_SIZE, y, "conflict");
        }
        x
    }
}

/// Draws the box of a cell, unless that is empty or a part of the snapshot.
fn draw_cell(canvas: &mut Canvas, cell: &Cell, column: Column, span: Range<usize>, y: usize) {
    match cell {
        Cell::Entry { entry, is_committed, conflicts } => {
            let border = if *conflicts {
                Border::Conflict
            } else if *is_committed {
                Border::Committed
            } else {
                Border::Uncommitted
            };
            let term = entry.term;
            let label =
                if column.is_single() { term.to_string() } else { format!("{term} … {term}") };
            let tooltip = format!("entry {} of T{term}: {}", column.last, entry.command);
            canvas.add_box(span, y, &entry_style(term, border), &label, &tooltip);
        }
        Cell::Unknown => {
            let style = format!(r#"fill="none" stroke="{DIM_INK}" stroke-dasharray="1 3""#);
            canvas.add_box(span, y, &style, "?", "not in the trace");
        }
        Cell::Empty | Cell::Snapshot => {}
    }
}

/// The horizontal extent of a box that fills these columns.
fn inset(columns: &Range<usize>) -> Range<usize> {
    columns.start + BOX_INSET..columns.end - BOX_INSET
}

/// The attributes of an entry's box.
fn entry_style(term: u64, border: Border) -> String {
    let fill = TERM_COLOURS[(term % TERM_COLOURS.len() as u64) as usize];
    let stroke = match border {
        Border::Committed => format!(r#"stroke="{INK}""#),
        Border::Uncommitted => format!(r#"stroke="{DIM_INK}" stroke-dasharray="3 2""#),
        Border::Conflict => format!(r#"stroke="{CONFLICT_COLOUR}" stroke-width="3""#),
    };
    format!(r#"fill="{fill}" {stroke}"#)
}

/// The elements of a figure, from back to front.
#[derive(Default)]
struct Canvas {
    lines: Vec<String>,
}

impl Canvas {
    fn add(&mut self, markup: impl Into<String>) {
        self.lines.push(markup.into());
    }

    /// Adds a text with its baseline at `y`. `style` has further SVG attributes.
    fn add_text(&mut self, x: usize, y: usize, style: &str, text: &str) {
        self.add(format!(r#"<text x="{x}" y="{y}" {style}>{}</text>"#, escape_xml(text)));
    }

    /// Adds a small, dim text.
    fn add_note(&mut self, x: usize, y: usize, anchor: Anchor, text: &str) {
        let anchor = match anchor {
            Anchor::Start => "start",
            Anchor::Middle => "middle",
        };
        let style = format!(r#"font-size="12" fill="{DIM_INK}" text-anchor="{anchor}""#);
        self.add_text(x, y, &style, text);
    }

    /// Explains the symbol of the legend that ends at `x`. Returns where the next one begins.
    fn add_caption(&mut self, x: usize, y: usize, text: &str) -> usize {
        self.add_note(x + PADDING, y + BASELINE, Anchor::Start, text);
        x + text.len() * NOTE_CHAR_WIDTH + MARGIN
    }

    /// Adds a box with its top at `y`, and a label in its middle.
    fn add_box(&mut self, span: Range<usize>, y: usize, style: &str, label: &str, tooltip: &str) {
        let x = span.start;
        let width = span.len();
        self.add(format!("<g><title>{}</title>", escape_xml(tooltip)));
        self.add(format!(r#"<rect x="{x}" y="{y}" width="{width}" height="{BOX_SIZE}" {style}/>"#));
        self.add_text(x + width / 2, y + BASELINE, r#"text-anchor="middle""#, label);
        self.add("</g>");
    }

    /// Adds a sample entry for the legend. It has the grey of term 0, and no tooltip.
    fn add_legend_box(&mut self, x: usize, y: usize, border: Border, label: &str) {
        self.add_box(x..x + BOX_SIZE, y, &entry_style(0, border), label, "");
    }

    /// Adds a vertical bar that is a little taller than the boxes at `y`.
    fn add_commit_mark(&mut self, x: usize, y: usize) {
        let top = y - PADDING / 2;
        let height = BOX_SIZE + PADDING;
        self.add(format!(r#"<path d="M{x} {top}v{height}" stroke="{INK}" stroke-width="3"/>"#));
    }

    /// Adds a triangle, 10 wide and 7 high, whose tip points up at this position.
    fn add_applied_mark(&mut self, x: usize, y: usize) {
        self.add(format!(r#"<path d="M{x} {y}l5 7h-10z"/>"#));
    }

    /// Puts the elements on a background of this size.
    fn into_document(self, width: usize, height: usize) -> String {
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
             viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"14\" \
             fill=\"{INK}\">\n\
             <rect width=\"{width}\" height=\"{height}\" rx=\"8\" fill=\"#fcfcfb\"/>\n{}\n</svg>\n",
            self.lines.join("\n")
        )
    }
}

/// The text as the content of an element.
fn escape_xml(text: &str) -> String {
    one_line(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

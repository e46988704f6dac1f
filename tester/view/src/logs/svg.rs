//! The picture of the logs as an SVG figure. It has a light background of its own, so that it is
//! legible on light and dark pages alike, and it depends on nothing but the trace.

use super::{Cell, Picture, Row, heading};
use crate::text::one_line;

/// The colours of terms, which repeat. `page.html` has the same ones.
const TERMS: [&str; 8] =
    ["#d9d9d9", "#b5e2b0", "#ffe28a", "#a9cdf5", "#f7c39b", "#d5bff0", "#9fe0dc", "#f5b9d6"];
const INK: &str = "#1b1d20";
const DIM: &str = "#5f646c";
const CONFLICT: &str = "#c62828";
const SNAPSHOT: &str = "#dfe3e8";

// Sizes in pixels.
const MARGIN: usize = 16;
/// The width of a character, with room for wide fonts.
const LETTER: usize = 8;
const BOX: usize = 28;
const ROW: usize = 42;
/// The top of the first row.
const TOP: usize = 40;
/// The width of the marker for omitted columns.
const GAP: usize = 20;

/// The elements of a figure.
#[derive(Default)]
struct Svg(Vec<String>);

/// The text as the content of an element.
fn escaped(text: &str) -> String {
    one_line(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

impl Svg {
    fn text(&mut self, x: usize, y: usize, style: &str, text: &str) {
        self.0.push(format!(r#"<text x="{x}" y="{y}" {style}>{}</text>"#, escaped(text)));
    }

    fn note(&mut self, x: usize, y: usize, anchor: &str, text: &str) {
        self.text(x, y, &format!(r#"font-size="12" fill="{DIM}" text-anchor="{anchor}""#), text);
    }

    /// A box with a label. `title` appears when the reader points at it.
    fn cell(
        &mut self,
        (x, y): (usize, usize),
        width: usize,
        style: &str,
        label: &str,
        title: &str,
    ) {
        self.0.push(format!("<g><title>{}</title>", escaped(title)));
        self.0.push(format!(r#"<rect x="{x}" y="{y}" width="{width}" height="{BOX}" {style}/>"#));
        self.text(x + width / 2, y + 19, r#"text-anchor="middle""#, label);
        self.0.push("</g>".to_owned());
    }

    fn commit_mark(&mut self, x: usize, y: usize) {
        let (y, height) = (y - 3, BOX + 6);
        self.0.push(format!(r#"<path d="M{x} {y}v{height}" stroke="{INK}" stroke-width="3"/>"#));
    }

    fn applied_mark(&mut self, x: usize, y: usize) {
        self.0.push(format!(r#"<path d="M{x} {y}l5 7h-10z"/>"#));
    }
}

/// The attributes of an entry's box: solid if it is committed, and red if it conflicts.
fn style(term: u64, is_committed: bool, conflicts: bool) -> String {
    let fill = TERMS[(term % TERMS.len() as u64) as usize];
    let border = match (conflicts, is_committed) {
        (true, _) => format!(r#"stroke="{CONFLICT}" stroke-width="3""#),
        (false, true) => format!(r#"stroke="{INK}""#),
        (false, false) => format!(r#"stroke="{DIM}" stroke-dasharray="3 2""#),
    };
    format!(r#"fill="{fill}" {border}"#)
}

impl Picture {
    /// A complete SVG document.
    pub fn svg(&self) -> String {
        let longest = |text: fn(&Row) -> String| {
            self.rows.iter().map(|row| text(row).chars().count()).max().unwrap_or(0) * LETTER
        };
        let status = MARGIN + longest(|row| row.name.clone()) + 12;
        let start = status + longest(|row| row.status.clone()) + usize::from(self.is_cut.0) * GAP;
        // The left edge of each column, and the right edge of the last one.
        let mut edges = vec![start];
        for column in &self.columns {
            let room = if column.0 == column.1 { BOX + 6 } else { 3 * BOX };
            edges.push(edges[edges.len() - 1] + room.max(heading(column).len() * LETTER + 6));
        }
        let end = edges[edges.len() - 1];
        let numbers = end + usize::from(self.is_cut.1) * GAP + 14;

        let mut svg = Svg::default();
        svg.note(MARGIN, TOP - 12, "start", &format!("at {:.3} s", self.t as f64 / 1e9));
        svg.note(numbers, TOP - 12, "start", "log index");
        for (column, edges) in self.columns.iter().zip(edges.windows(2)) {
            let is_focus = self.focus.is_some_and(|index| *column == (index, index));
            let (x, y) = ((edges[0] + edges[1]) / 2, TOP - 12);
            if is_focus {
                svg.text(x, y, r#"font-weight="bold" text-anchor="middle""#, &heading(column));
            } else {
                svg.note(x, y, "middle", &heading(column));
            }
        }
        for (is_cut, x) in [(self.is_cut.0, start - GAP / 2), (self.is_cut.1, end + GAP / 2)] {
            if is_cut {
                svg.note(x, TOP - 12, "middle", "…");
            }
        }
        for (row, y) in self.rows.iter().zip((TOP..).step_by(ROW)) {
            svg.text(MARGIN, y + 19, r#"font-weight="bold""#, &row.name);
            svg.note(status, y + 19, "start", &row.status);
            svg.0.push(format!(r#"<g opacity="{}">"#, if row.is_down { "0.5" } else { "1" }));
            self.draw_row(&mut svg, row, y, &edges);
            svg.0.push("</g>".to_owned());
            svg.note(numbers, y + 19, "start", &row.numbers());
        }
        let bottom = TOP + self.rows.len() * ROW;
        let legend = self.draw_legend(&mut svg, bottom + 6);
        let width = legend.max(numbers + longest(Row::numbers) * 7 / 8) + MARGIN;
        let height = bottom + BOX + 6 + MARGIN;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
             viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"14\" \
             fill=\"{INK}\">\n\
             <rect width=\"{width}\" height=\"{height}\" rx=\"8\" fill=\"#fcfcfb\"/>\n{}\n</svg>\n",
            svg.0.join("\n")
        )
    }

    fn draw_row(&self, svg: &mut Svg, row: &Row, y: usize, edges: &[usize]) {
        let Some(state) = row.state else { return };
        let covered = row.cells.iter().take_while(|cell| **cell == Cell::Snapshot).count();
        if covered > 0 {
            let (width, base) = (edges[covered] - edges[0] - 4, state.base);
            let label = if width > 9 * LETTER { "snapshot" } else { "snap" };
            let style = format!(r#"rx="8" fill="{SNAPSHOT}" stroke="{INK}""#);
            svg.cell((edges[0] + 2, y), width, &style, label, &format!("snapshot up to {base}"));
        }
        for ((cell, &(first, last)), x) in row.cells.iter().zip(&self.columns).zip(edges.windows(2))
        {
            let (at, width) = ((x[0] + 2, y), x[1] - x[0] - 4);
            match cell {
                Cell::Entry { entry, is_committed, conflicts } => {
                    let label = match last - first + 1 {
                        1 => entry.term.to_string(),
                        _ => format!("{0} … {0}", entry.term),
                    };
                    let title = format!("entry {last} of T{}: {}", entry.term, entry.command);
                    svg.cell(
                        at,
                        width,
                        &style(entry.term, *is_committed, *conflicts),
                        &label,
                        &title,
                    );
                }
                Cell::Unknown => {
                    let style = format!(r#"fill="none" stroke="{DIM}" stroke-dasharray="1 3""#);
                    svg.cell(at, width, &style, "?", "not in the trace");
                }
                Cell::Empty | Cell::Snapshot => {}
            }
            if last == state.commit {
                svg.commit_mark(x[1], y);
            }
            if Some(last) == row.applied {
                svg.applied_mark(x[1] - BOX / 2 - 3, y + BOX + 2);
            }
        }
    }

    /// Returns the right edge of the legend.
    fn draw_legend(&self, svg: &mut Svg, y: usize) -> usize {
        let mut x = MARGIN;
        let mut explain =
            |svg: &mut Svg, width: usize, text: &str, draw: &dyn Fn(&mut Svg, usize)| {
                draw(svg, x);
                svg.note(x + width + 6, y + 19, "start", text);
                x += width + text.len() * 7 + 16;
            };
        if self.is_known() {
            explain(svg, BOX, "term", &|svg, x| {
                svg.cell((x, y), BOX, &style(0, true, false), "t", "")
            });
            explain(svg, 4, "commit index", &|svg, x| svg.commit_mark(x + 2, y));
            explain(svg, 10, "last applied", &|svg, x| svg.applied_mark(x + 5, y + 11));
        }
        if self.has_conflict() {
            explain(svg, BOX, "conflict", &|svg, x| {
                svg.cell((x, y), BOX, &style(0, false, true), "", "")
            });
        }
        x
    }
}

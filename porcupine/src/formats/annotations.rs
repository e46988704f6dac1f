//! Reads annotations, which are events other than operations, from JSON lines.
//!
//! The labs' clusters write such files. In them, `kind` selects a colour, and faults are shaded.
//! Other fields are ignored, because annotations do not influence the verdict.

use std::io::BufRead;

use porcupine_core::Annotation;
use serde::Deserialize;

use super::jsonl::{each_object, parse};
use super::{Error, Problem};

#[derive(Deserialize)]
struct Line {
    tag: String,
    start: u64,
    end: Option<u64>,
    text: String,
    #[serde(default)]
    details: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    color: String,
    #[serde(default)]
    span: bool,
}

/// Reads annotations, which a picture shows beside the operations.
pub fn annotations(from: impl BufRead) -> Result<Vec<Annotation>, Error> {
    let mut annotations = Vec::new();
    each_object(from, |text, _| {
        let (line, length) = parse(text)?;
        annotations.push(annotation(line)?);
        Ok(length)
    })?;
    Ok(annotations)
}

fn annotation(line: Line) -> Result<Annotation, Problem> {
    let Line { tag, start, end, text, details, kind, color, span } = line;
    if let Some(end) = end.filter(|end| *end < start) {
        return Err(Problem::EndBeforeStart { start, end });
    }
    let color = match (&*color, &*kind) {
        ("", "success") => "#4e9a51",
        ("", "failure") => "#c62828",
        ("", "fault") => "#2f8f8f",
        (color, _) => color,
    };
    let span = span || kind == "fault";
    Ok(Annotation { tag, start, end, span, text, details, color: color.to_owned() })
}

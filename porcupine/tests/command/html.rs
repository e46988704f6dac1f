//! The HTML file that the command writes, examined as text.
//!
//! [`porcupine()`] runs the command, and the methods that follow it are assertions.
//! [`VALID_HISTORY`] puts and gets the values "x" and "y" under the key "k".

use std::fs;

use crate::support::{Exit, VALID_HISTORY, json_lines, porcupine, write_file};

#[test]
fn a_page_shows_the_history_and_loads_nothing() {
    let page_path = write_file("page.html", "");
    porcupine(&["show", &write_file("draw.jsonl", VALID_HISTORY), "--html", &page_path]).passes();

    let page = fs::read_to_string(page_path).unwrap();
    // The JSON in the page may escape the ">" of the arrow.
    assert!(page.contains("get('k') -\\u003e") || page.contains("get('k') ->"));
    for forbidden in ["http://", "https://", "src=", "<link"] {
        assert!(!page.contains(forbidden), "the page must not load {forbidden}");
    }
}

/// Whatever a history contains, its data stays inside the script of the page.
#[test]
fn texts_cannot_leave_the_script() {
    // A quote, a backslash, a newline, the end of a script and a Unicode line separator, in JSON.
    let awkward_value = r#""a\"\\\n</script>\u2028""#;
    let long = "ä".repeat(500);
    let history = VALID_HISTORY.replace("\"x\"", awkward_value);
    let history = write_file("script.jsonl", &history.replace("\"y\"", &format!("{long:?}")));
    let page_path = write_file("script.html", "");
    porcupine(&["show", &history, "--html", &page_path]).passes();

    let page = fs::read_to_string(page_path).unwrap();
    // The line breaks are shown as escapes, which JSON escapes again. "<" becomes \u003c.
    assert!(page.contains(r#"a\"\\\\n\u003c/script>\\u{2028}"#), "{page}");
    assert_eq!(page.matches("</script>").count(), 1);
    assert!(page.contains("ä… ("), "the long value must be shortened");
    assert!(!page.contains("/*DATA*/"), "the placeholder of the template must be replaced");
}

#[test]
fn annotations_are_drawn_beside_the_history() {
    let notes = concat!(
        r#"{"tag":"$ Failure","start":3,"end":9,"text":"crash = [1]","kind":"fault"}"#,
        "\n\n",
        r#"{"tag":"checks","start":12,"text":"one leader","details":"S2","unknown":1}"#,
    );
    let history = write_file("beside.jsonl", VALID_HISTORY);
    let page_path = write_file("beside.html", "");
    let show = |notes: &str| {
        let notes = write_file("notes.jsonl", notes);
        porcupine(&["show", &history, "--html", &page_path, "--annotations", &notes])
    };
    show(notes).passes();

    // The page stores each as [tag, start, end, text, details, colour, 1 if it shades all rows].
    let page = fs::read_to_string(&page_path).unwrap();
    assert!(page.contains(r##"["$ Failure",3,9,"crash = [1]","","#2f8f8f",1]"##), "{page}");
    assert!(page.contains(r#"["checks",12,null,"one leader","S2","",0]"#), "{page}");

    // Invalid annotations are errors that name their file and line.
    show(&notes.replace(r#""end":9"#, r#""end":2"#))
        .rejects("notes.jsonl: line 1: it ends at 2, before it starts at 3");
    show(&notes.replace(r#""start":12,"#, ""))
        .rejects("notes.jsonl: line 3: missing field `start`");
}

#[test]
fn a_page_never_overwrites_an_input() {
    let history = write_file("kept.jsonl", VALID_HISTORY);
    let folder = rig::temporary_folder();
    let same_file_by_another_path = folder.join("../tmp/kept.jsonl").display().to_string();
    for html in [&history, &same_file_by_another_path] {
        porcupine(&["check", &history, "--html", html]).rejects("would overwrite the input");
    }

    // Neither the second of several files nor the annotations may be overwritten.
    let other = write_file("other.jsonl", VALID_HISTORY);
    let notes = write_file("kept-notes.jsonl", "");
    porcupine(&["check", &other, &history, "--html", &history]).exits(Exit::Error);
    porcupine(&["show", &other, "--html", &notes, "--annotations", &notes]).exits(Exit::Error);
    assert_eq!(fs::read_to_string(&history).unwrap(), VALID_HISTORY);
    assert_eq!(fs::read_to_string(&notes).unwrap(), "");
}

/// In `check --html *.jsonl`, the first history is not among the inputs.
#[test]
fn a_page_replaces_only_an_earlier_page() {
    let history = write_file("second.jsonl", VALID_HISTORY);
    for (name, content) in [
        ("first.jsonl", VALID_HISTORY),
        ("history-by-mistake.html", VALID_HISTORY),
        ("index.html", "<!DOCTYPE html>\n<title>My notes</title>"),
    ] {
        let other = write_file(name, content);
        porcupine(&["check", "--html", &other, &history]).rejects("is not a page of porcupine");
        porcupine(&["show", "--html", &other, &history]).exits(Exit::Error);
        assert_eq!(fs::read_to_string(other).unwrap(), content);
    }

    let page = write_file("twice.html", "");
    porcupine(&["check", "--html", &page, &history]).passes();
    porcupine(&["check", "--html", &page, &history]).passes();
}

#[test]
fn the_page_has_the_names_of_clients() {
    let text =
        json_lines(&[r#""op":"write","value":1"#]).replace("\"client\":1", "\"client\":\"ada\"");
    let page = write_file("named.html", "");
    porcupine(&["show", &write_file("named.jsonl", &text), "--html", &page]).passes();
    assert!(std::fs::read_to_string(page).unwrap().contains(r#""names":["ada"]"#));
}

//! The page in a real browser. It must draw the history, mark the violation, and react to clicks,
//! without messages in the console.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names). If there is none, the tests
//! print a message and pass.
//!
//! `Operation::new` takes the client, the time and input of the call, and the time and output of
//! the return.

use porcupine::details::{Annotation, check_operations_verbose};
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{Operation, Options, PictureOptions, explain, picture};
use rig::browser::{Browser, browse, data};
use serde_json::json;

use crate::support::{json_lines, porcupine, write_file};

/// A page after the browser has run its script.
struct View {
    dom: String,
    console: String,
}

/// How many marked operations lie beyond each edge of the window.
#[derive(Debug, PartialEq)]
struct OffScreen {
    left: usize,
    right: usize,
}

impl View {
    /// Opens a page, whose script then performs `action`, such as `click=4` for a click on the
    /// operation with that index. Returns `None` if there is no browser.
    fn open(file_name: &str, page: &str, action: &str) -> Option<View> {
        let (dom, console) = browse(file_name, page, action)?;
        Some(View { dom, console })
    }

    /// A number that the script reports about its drawing: `rendered` and `illegal` count
    /// operations, `cut` counts shortened texts, `lanes` counts rows, and `selected` is an index.
    fn number(&self, name: &str) -> usize {
        data(&self.dom, name).parse().unwrap()
    }

    fn marked_off_screen(&self) -> OffScreen {
        let counts: Vec<usize> =
            data(&self.dom, "steps").split(' ').map(|count| count.parse().unwrap()).collect();
        OffScreen { left: counts[0], right: counts[1] }
    }

    /// The HTML of the tooltip, which reaches up to the next element, `left`.
    fn tooltip(&self) -> &str {
        &self.dom[self.offset_of("tip")..self.offset_of("left")]
    }

    /// The HTML of the details, without the script, which has all texts.
    fn details(&self) -> &str {
        self.dom[self.offset_of("details")..].split("</div>").next().unwrap()
    }

    /// The attributes of an element, from its id on.
    fn attributes_of(&self, id: &str) -> &str {
        self.dom[self.offset_of(id)..].split('>').next().unwrap()
    }

    fn offset_of(&self, id: &str) -> usize {
        self.dom.find(&format!("id=\"{id}\"")).unwrap()
    }

    #[track_caller]
    fn assert_contains(&self, html: &str) {
        assert!(self.dom.contains(html), "{html:?} is missing in: {}", self.dom);
    }
}

/// Six operations on the keys "k" and "l". Operation 4 gets a value that operation 1 has replaced.
fn stale_read_history() -> Vec<Operation<Input, Output>> {
    vec![
        Operation::new(1, 0, Input::put("k", "x", 0), 1_000, Output::Done),
        Operation::new(2, 2_000, Input::put("k", "y", 1), 3_000, Output::Done),
        Operation::new(3, 500, Input::get("k"), 1_500, Output::NoKey).with_meta("</script><b>"),
        Operation::pending(4, 2_500, Input::put("k", "z", 2)),
        Operation::new(1, 4_000, Input::get("k"), 5_000, Output::value("x", 1)),
        Operation::new(2, 4_000, Input::get("l"), 4_500, Output::NoKey),
    ]
}

/// Checks a history, and renders it with its explanation.
fn render_page(history: &[Operation<Input, Output>], annotations: &[Annotation]) -> String {
    let options = Options::default();
    let report = check_operations_verbose(&VersionedKv, history, &options).unwrap();
    let explanation = explain(&VersionedKv, history, &options).unwrap();
    picture(
        &VersionedKv,
        history,
        &report,
        &PictureOptions {
            title: "a <test>",
            annotations,
            marked: explanation.as_ref().map_or(&[], |explanation| &explanation.operations),
            text: explanation.as_ref().map_or("", |explanation| &explanation.text),
        },
    )
}

#[test]
fn the_page_renders_and_marks_what_is_illegal() {
    let lines = r#"
        {"tag":"nemesis","start":1200,"end":2200,"text":"partition","span":true,"color":"teal"}
        {"tag":"checks","start":3500,"text":"leader?","details":"S1 says yes"}"#;
    let notes = porcupine::formats::annotations(lines.as_bytes()).unwrap();
    let page = render_page(&stale_read_history(), &notes);
    let Some(view) = View::open("stale.html", &page, "") else {
        return;
    };
    assert_eq!(view.console, "");
    assert!(!view.dom.contains("data-error"), "{}", view.dom);
    assert_eq!(view.number("rendered"), 6);
    assert_eq!(view.number("illegal"), 1);
    view.assert_contains("not linearizable");
    view.assert_contains("a &lt;test&gt;");
    view.assert_contains("contradict each other, whatever the others did");

    // There is a tag for each kind of annotation, which can hide that kind.
    view.assert_contains(" nemesis");
    view.assert_contains(" checks");
}

#[test]
fn a_long_key_leaves_room_for_the_value() {
    for length in [60, 160] {
        let key = "k".repeat(length);
        let history = [
            Operation::new(1, 0, Input::put(&key, "needle", 0), 10, Output::Done),
            Operation::new(2, 20, Input::get(&key), 30, Output::value("needle", 1)),
        ];
        let page = render_page(&history, &[]);
        let Some(view) = View::open("long-key.html", &page, "hover=0") else { return };
        assert_eq!(view.number("cut"), 0, "each text fits its bar");
        assert!(view.tooltip().contains("kkkkkkk', 'needle'"), "{}", view.tooltip());
    }
}

#[test]
fn the_details_have_whole_keys_values_states_and_notes() {
    let long = |middle: &str| format!("{0}{middle}{0}", "x".repeat(3000));
    let [key, old, new, note] = ["key", "old", "new", "note"].map(long);
    let history = [
        Operation::new(1, 0, Input::put(&key, &old, 0), 10, Output::Done),
        Operation::new(2, 20, Input::put(&key, &new, 1), 30, Output::Done).with_meta(&*note),
        Operation::new(1, 40, Input::get(&key), 50, Output::value(&old, 1)),
    ];
    let page = render_page(&history, &[]);

    let Some(put) = View::open("whole.html", &page, "click=1") else { return };
    let states = format!("found '{old}' at version 1, left '{new}' at version 2");
    for text in [format!("put('{key}', '{new}'"), note, states] {
        assert!(put.details().contains(&text), "{}", put.details());
    }
    let get = View::open("whole.html", &page, "click=2").unwrap();
    assert!(get.details().contains(&format!("-&gt; ('{old}'")), "{}", get.details());
}

/// The values have 12 MB together. The last get returns the one of three puts before.
#[test]
fn a_page_of_many_long_values_keeps_those_near_the_violation() {
    const PUTS: u64 = 300;
    let value = |number: u64| format!("{0}#{number}#{0}", "x".repeat(20_000));
    let put = |number: u64| {
        let input = Input::put("k", &value(number), number);
        Operation::new(1, 10 * number, input, 10 * number + 5, Output::Done)
    };
    let mut history: Vec<_> = (0..PUTS).map(put).collect();
    let stale = Output::value(&value(PUTS - 3), PUTS - 2);
    history.push(Operation::new(2, 10 * PUTS, Input::get("k"), 10 * PUTS + 5, stale));

    let page = render_page(&history, &[]);
    assert!(page.len() < 7_000_000, "{} bytes", page.len());
    let has_whole = |number| page.contains(&format!("put('k', '{}'", value(number)));
    assert!(has_whole(PUTS - 3) && has_whole(PUTS - 50) && !has_whole(0));
}

/// The keys differ only in their middle, and each is wider than the window.
#[test]
fn the_lanes_tell_keys_with_a_common_prefix_apart() {
    let Some(mut browser) = Browser::start() else { return };
    let get = |client: i64| {
        let key = format!("{0}/user-{client}/{0}", "tenant".repeat(50));
        Operation::new(client, 0, Input::get(&key), 10, Output::NoKey)
    };
    open_in(&mut browser, "prefixes.html", &render_page(&[get(1), get(2), get(3)], &[]));

    for change in ["", "fold_all();"] {
        let drawn = browser.value(&format!(
            "{{ const texts = []; pen.fillText = (text) => texts.push(text); {change} draw();
                texts.filter((text) => /^[▸▾]/.test(text)).map((it) => /user-./.exec(it)?.[0]) }}"
        ));
        assert_eq!(drawn, json!(["user-1", "user-2", "user-3"]), "{change}");
    }
}

/// The history is narrow enough to be shown whole, but has more clients than a phone has rows.
#[test]
fn the_page_fits_a_phone_and_opens_on_the_lane_of_the_violation() {
    let Some(mut browser) = Browser::start() else { return };
    let get = |client, output| Operation::new(client, 0, Input::get("k"), 10, output);
    let mut history: Vec<_> = (0..40).map(|client| get(client, Output::NoKey)).collect();
    history.push(get(40, Output::value("x", 1)));
    let page = render_page(&history, &[]);

    for (width, is_phone) in [(1400, false), (390, true)] {
        browser.resize(width, 800, is_phone);
        open_in(&mut browser, &format!("tall-{width}.html"), &page);
        assert_eq!(browser.value("document.documentElement.scrollWidth"), width);
        assert_eq!(browser.value("document.body.dataset.illegal"), "1", "{width}");
    }
}

/// Saves a page, and waits until the browser has drawn it.
fn open_in(browser: &mut Browser, file_name: &str, page: &str) {
    let path = write_file(file_name, page);
    browser.call("Page.navigate", json!({ "url": format!("file://{path}") }));
    let is_open = format!("location.href.endsWith('{file_name}')");
    browser.wait_for(&format!("{is_open} && document.body?.dataset.marked !== undefined"));
}

#[test]
fn the_page_of_a_file_counts_lines_as_the_terminal_does() {
    let history = json_lines(&[r#""op":"write","value":1"#, r#""op":"read","value":2"#]);
    let file = write_file("lines.jsonl", &format!("\n{history}"));
    let page = write_file("lines.html", "");
    porcupine(&["check", &file, "--html", &page]).prints("(line 3)");

    let page = std::fs::read_to_string(page).unwrap();
    let Some(view) = View::open("lines.html", &page, "click=1") else { return };
    assert!(view.details().contains("client 1   line 3 "), "{}", view.details());
}

#[test]
fn a_click_shows_details() {
    let page = render_page(&stale_read_history(), &[]);
    let Some(view) = View::open("click.html", &page, "click=4") else {
        return;
    };
    assert_eq!(view.console, "");
    assert_eq!(view.number("selected"), 4);
    view.assert_contains("get('k') -&gt; ('x', '1', 'OK')");
    view.assert_contains("VIOLATION");
    view.assert_contains("client 1   entry 4   part k");

    // The times from the history, next to those of the axis.
    view.assert_contains("[4000, 5000]");

    // Another operation, with its position in the order and the states before and after it.
    let Some(view) = View::open("click2.html", &page, "click=1") else {
        return;
    };
    view.assert_contains("found 'x' at version 1, left 'y' at version 2");
}

/// Two clients take turns, so that no operations overlap.
fn alternating_puts(operations: usize) -> Vec<Operation<Input, Output>> {
    let put = |index: usize| Input::put("k", &format!("value-{index}"), index as u64);
    (0..operations)
        .map(|index| {
            let call = 1_000_000 * index as u64;
            Operation::new(index as i64 % 2, call, put(index), call + 3, Output::Done)
        })
        .collect()
}

/// On the axis by events, there is room for every text, however short the operations are. On the
/// axis by time there is not.
#[test]
fn texts_are_not_cut_off_on_the_axis_by_events() {
    let page = render_page(&alternating_puts(60), &[]);
    let Some(view) = View::open("events.html", &page, "") else { return };
    assert_eq!(view.console, "");
    assert!(!view.dom.contains("data-error"), "{}", view.dom);
    assert_eq!(view.number("cut"), 0);
    assert!(view.number("rendered") >= 4);

    let Some(view) = View::open("events2.html", &page, "axis=time") else { return };
    assert!(view.number("cut") > 10, "{}", data(&view.dom, "cut"));
}

#[test]
fn pointing_at_an_operation_shows_its_states() {
    let page = render_page(&stale_read_history(), &[]);
    let Some(view) = View::open("hover.html", &page, "hover=1") else {
        return;
    };
    assert_eq!(view.console, "");

    let tip = view.tooltip();
    assert!(tip.contains("found 'x' at version 1, left 'y' at version 2"), "{tip}");
}

/// The contradicting operations are far apart. A button leads from one to the other.
#[test]
fn steps_lead_to_what_is_marked_and_not_on_the_screen() {
    // The puts to "m" come before 200 other operations, and the stale get comes after them.
    let mut history = alternating_puts(200);
    history.push(Operation::new(7, 0, Input::put("m", "x", 0), 1, Output::Done));
    history.push(Operation::new(7, 2, Input::put("m", "y", 1), 3, Output::Done));
    let stale = Output::value("x", 1);
    history.push(Operation::new(7, 500_000_000, Input::get("m"), 500_000_001, stale));
    let page = render_page(&history, &[]);
    let Some(view) = View::open("steps.html", &page, "") else { return };
    assert_eq!(view.console, "");

    // The violation is visible. The write that contradicts it is further to the left.
    assert_eq!(view.number("illegal"), 1);
    assert_eq!(view.marked_off_screen(), OffScreen { left: 1, right: 0 });

    let Some(view) = View::open("steps2.html", &page, "step") else { return };
    assert_eq!(view.marked_off_screen(), OffScreen { left: 0, right: 1 });
    assert_ne!(data(&view.dom, "selected"), "");
}

/// Each partition has its name as a title. A folded partition shows only its title.
#[test]
fn partitions_fold() {
    let page = render_page(&stale_read_history(), &[]);
    let Some(view) = View::open("fold.html", &page, "") else { return };
    assert_eq!(view.console, "");
    assert_eq!(view.number("lanes"), 7); // two titles, four clients of "k", and one of "l"

    let Some(view) = View::open("fold2.html", &page, "fold") else { return };
    assert_eq!(view.number("lanes"), 2);
    assert_eq!(view.number("rendered"), 6);
}

#[test]
fn with_many_lanes_the_linearizable_partitions_start_folded() {
    let mut many = stale_read_history();
    for index in 0..50 {
        let key = Input::get(&format!("key-{index}"));
        many.push(Operation::new(100 + index, 10, key, 20, Output::NoKey));
    }

    let page = render_page(&many, &[]);
    let Some(view) = View::open("fold3.html", &page, "") else { return };
    assert_eq!(view.number("lanes"), 56); // 52 names and the 4 clients of k
}

/// The buttons are about violations and partitions, so a legal history of one key needs none.
#[test]
fn buttons_are_hidden_unless_they_apply() {
    let page = render_page(&alternating_puts(3), &[]);
    let Some(view) = View::open("sound.html", &page, "") else {
        return;
    };
    for id in ["jump", "why", "folds"] {
        assert!(
            view.attributes_of(id).contains("display: none"),
            "{id}: {}",
            view.attributes_of(id)
        );
    }

    let page = render_page(&stale_read_history(), &[]);
    let Some(view) = View::open("unsound.html", &page, "") else {
        return;
    };
    for id in ["jump", "why", "folds"] {
        assert!(
            !view.attributes_of(id).contains("display: none"),
            "{id}: {}",
            view.attributes_of(id)
        );
    }
}

#[test]
fn an_empty_history_has_a_page() {
    let page = render_page(&[], &[]);
    let Some(view) = View::open("empty.html", &page, "") else { return };
    assert_eq!(view.console, "");
    assert_eq!(view.number("rendered"), 0);
}

// The size of the long history.
const ROUNDS: u64 = 1_000;
const CLIENTS: i64 = 20;

/// In each round, two puts compete and the other clients read. One answer is illegal.
fn page_of_a_long_history() -> String {
    let mut history = Vec::new();
    for round in 0..ROUNDS {
        for client in 0..CLIENTS {
            let call = round * 1_000_000 + client as u64 * 1_000;
            let (input, output) = match client {
                0 => (Input::put("key", "some value", round), Output::Done),
                1 => (Input::put("key", "other value", round), Output::Maybe),
                _ => (Input::get("key"), Output::value("some value", round + 1)),
            };
            history.push(Operation::new(client, call, input, call + 900_000, output));
        }
    }
    history[15_000].returned.as_mut().unwrap().output = Output::value("nobody wrote this", 700);
    render_page(&history, &[])
}

#[test]
fn a_long_history_stays_small() {
    let page = page_of_a_long_history();
    assert!(page.len() < 5_000_000, "{} bytes", page.len());
}

/// The page must draw all those operations, and show how long this takes.
#[test]
#[ignore = "endurance"]
fn a_long_history_stays_smooth() {
    let page = page_of_a_long_history();
    let Some(view) = View::open("long.html", &page, "frames=60") else { return };
    assert_eq!(view.console, "");

    // All rows except those below the edge of the window.
    let rendered = view.number("rendered");
    assert!(rendered >= 10_000, "{rendered} drawn");
    assert_eq!(view.number("illegal"), 1);

    // There is no time limit here, because other tests may keep the machine busy. The figure is
    // printed for interested readers.
    let frames: Vec<f64> =
        data(&view.dom, "frames").split(' ').map(|frame| frame.parse().unwrap()).collect();
    let [median, p90, slowest] = frames[..] else { panic!("{frames:?}") };
    let operations = ROUNDS * CLIENTS as u64;
    println!(
        "{operations} operations, {} bytes: half of 60 frames within {median} ms, \
         9 of 10 within {p90} ms, the slowest {slowest} ms",
        page.len()
    );
}

/// The checker numbers these clients from 0, so its "client 2" is the row `c3`.
#[test]
fn the_explanation_calls_clients_as_their_rows_do() {
    let history = json_lines(&[
        r#""op":"write","value":1"#,
        r#""op":"write","value":2"#,
        r#""op":"read","value":1"#,
    ]);
    let lines = history.lines().zip(["c1", "c2", "c3"]).map(|(line, name)| {
        let mut operation: serde_json::Value = serde_json::from_str(line).unwrap();
        operation["client"] = json!(name);
        format!("{operation}\n")
    });
    let history = write_file("rows.jsonl", &lines.collect::<String>());
    let page = write_file("rows.html", "");
    porcupine(&["check", &history, "--explain", "--html", &page]).prints("client 2: read");

    let Some(mut browser) = Browser::start() else { return };
    browser.call("Page.navigate", json!({ "url": format!("file://{page}") }));
    browser.wait_for("!!document.getElementById('details')?.textContent");
    assert_eq!(browser.value("D.names"), json!(["c1", "c2", "c3"]));
    let shown = browser.value("select(null), $('details').textContent").to_string();
    assert!(shown.contains("] client c3: read") && !shown.contains("client 2"), "{shown}");
}

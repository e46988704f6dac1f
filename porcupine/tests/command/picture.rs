//! The page in a real browser. It must draw the history, mark the violation, and react to clicks,
//! without messages in the console.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names). If there is none, the tests
//! print a message and pass.
//!
//! [`browse`] opens a page with an action for its script, such as `click=4` for the operation with
//! that index, and returns the document and the console's output. The script reports what it has
//! drawn in attributes, which [`data`] reads: `rendered` and `illegal` count operations, `cut`
//! counts shortened texts, and `lanes` counts rows.

use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{
    Annotation, Operation, Options, PictureOptions, check_operations_verbose, explain, picture,
};
use rig::browser::{browse, data};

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
    let notes = [
        Annotation::interval("nemesis", 1_200, 2_200, "partition").spanning().with_color("teal"),
        Annotation::point("checks", 3_500, "leader?").with_details("S1 says yes"),
    ];
    let Some((dom, console)) =
        browse("stale.html", &render_page(&stale_read_history(), &notes), "")
    else {
        return;
    };
    assert_eq!(console, "");
    assert!(!dom.contains("data-error"), "{dom}");
    assert_eq!(data(&dom, "rendered"), "6");
    assert_eq!(data(&dom, "illegal"), "1");
    assert!(dom.contains("not linearizable"));
    assert!(dom.contains("a &lt;test&gt;"));
    assert!(dom.contains("contradict each other, whatever the others did"));

    // There is a tag for each kind of annotation, which can hide that kind.
    assert!(dom.contains(" nemesis") && dom.contains(" checks"));
}

#[test]
fn a_click_shows_details() {
    let Some((dom, console)) =
        browse("click.html", &render_page(&stale_read_history(), &[]), "click=4")
    else {
        return;
    };
    assert_eq!(console, "");
    assert_eq!(data(&dom, "selected"), "4");
    assert!(dom.contains("get('k') -&gt; ('x', '1', 'OK')"), "{dom}");
    assert!(dom.contains("VIOLATION"));
    assert!(dom.contains("client 1   entry 4   part k"));

    // The times from the history, next to those of the axis.
    assert!(dom.contains("[4000, 5000]"), "{dom}");

    // Another operation, with its position in the order and the states before and after it.
    let Some((dom, _)) = browse("click2.html", &render_page(&stale_read_history(), &[]), "click=1")
    else {
        return;
    };
    assert!(dom.contains("found 'x' at version 1, left 'y' at version 2"), "{dom}");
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
    let Some((dom, console)) = browse("events.html", &page, "") else { return };
    assert_eq!(console, "");
    assert!(!dom.contains("data-error"), "{dom}");
    assert_eq!(data(&dom, "cut"), "0");
    assert!(data(&dom, "rendered").parse::<usize>().unwrap() >= 4);

    let Some((dom, _)) = browse("events2.html", &page, "axis=time") else { return };
    assert!(data(&dom, "cut").parse::<usize>().unwrap() > 10, "{}", data(&dom, "cut"));
}

#[test]
fn pointing_at_an_operation_shows_its_states() {
    let Some((dom, console)) =
        browse("hover.html", &render_page(&stale_read_history(), &[]), "hover=1")
    else {
        return;
    };
    assert_eq!(console, "");

    let tip = &dom[dom.find("id=\"tip\"").unwrap()..dom.find("id=\"left\"").unwrap()];
    assert!(tip.contains("found 'x' at version 1, left 'y' at version 2"), "{tip}");
}

/// The contradicting operations are far apart. A button leads from one to the other.
#[test]
fn steps_lead_to_what_is_marked_and_not_on_the_screen() {
    let mut history = alternating_puts(200);
    history.push(Operation::new(7, 0, Input::put("m", "x", 0), 1, Output::Done));
    history.push(Operation::new(7, 2, Input::put("m", "y", 1), 3, Output::Done));
    let stale = Output::value("x", 1);
    history.push(Operation::new(7, 500_000_000, Input::get("m"), 500_000_001, stale));
    let page = render_page(&history, &[]);
    let Some((dom, console)) = browse("steps.html", &page, "") else { return };
    assert_eq!(console, "");

    // The first two numbers count the marked operations beyond the left and the right edge.
    let steps = |dom: &str| -> Vec<usize> {
        data(dom, "steps").split(' ').map(|count| count.parse().unwrap()).collect()
    };

    // The violation is visible. The write that contradicts it is further to the left.
    assert_eq!(data(&dom, "illegal"), "1");
    assert_eq!(steps(&dom)[..2], [1, 0], "{}", data(&dom, "steps"));

    let Some((dom, _)) = browse("steps2.html", &page, "step") else { return };
    assert_eq!(steps(&dom)[..2], [0, 1], "{}", data(&dom, "steps"));
    assert_ne!(data(&dom, "selected"), "");
}

/// Each partition has its name as a title. A folded partition shows only its title.
#[test]
fn partitions_fold() {
    let page = render_page(&stale_read_history(), &[]);
    let Some((dom, console)) = browse("fold.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!(data(&dom, "lanes"), "7"); // k and 4 clients, l and 1
    let Some((dom, _)) = browse("fold2.html", &page, "fold") else { return };
    assert_eq!(data(&dom, "lanes"), "2");
    assert_eq!(data(&dom, "rendered"), "6");
}

#[test]
fn with_many_lanes_the_linearizable_partitions_start_folded() {
    let mut many = stale_read_history();
    for index in 0..50 {
        let key = Input::get(&format!("key-{index}"));
        many.push(Operation::new(100 + index, 10, key, 20, Output::NoKey));
    }

    let Some((dom, _)) = browse("fold3.html", &render_page(&many, &[]), "") else { return };
    assert_eq!(data(&dom, "lanes"), "56"); // 52 names and the 4 clients of k
}

#[test]
fn buttons_are_hidden_unless_they_apply() {
    let button = |dom: &str, id: &str| {
        let start = dom.find(&format!("id=\"{id}\"")).unwrap();
        dom[start..].split('>').next().unwrap().to_owned()
    };
    let Some((dom, _)) = browse("sound.html", &render_page(&alternating_puts(3), &[]), "") else {
        return;
    };
    for id in ["jump", "why", "folds"] {
        assert!(button(&dom, id).contains("display: none"), "{id}: {}", button(&dom, id));
    }

    let Some((dom, _)) = browse("unsound.html", &render_page(&stale_read_history(), &[]), "")
    else {
        return;
    };
    for id in ["jump", "why", "folds"] {
        assert!(!button(&dom, id).contains("display: none"), "{id}: {}", button(&dom, id));
    }
}

#[test]
fn an_empty_history_has_a_page() {
    let Some((dom, console)) = browse("empty.html", &render_page(&[], &[]), "") else { return };
    assert_eq!(console, "");
    assert_eq!(data(&dom, "rendered"), "0");
}

/// The page of twenty thousand operations, of which one is illegal, and their number.
fn page_of_a_long_history() -> (String, usize) {
    let mut history = Vec::new();
    for round in 0..1_000u64 {
        for client in 0..20 {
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
    (render_page(&history, &[]), history.len())
}

#[test]
fn a_long_history_stays_small() {
    let (page, _) = page_of_a_long_history();
    assert!(page.len() < 5_000_000, "{} bytes", page.len());
}

/// The page must draw all those operations, and show how long this takes.
#[test]
#[ignore = "endurance"]
fn a_long_history_stays_smooth() {
    let (page, operations) = page_of_a_long_history();
    let Some((dom, console)) = browse("long.html", &page, "frames=60") else { return };
    assert_eq!(console, "");

    // All rows except those below the edge of the window.
    let rendered: usize = data(&dom, "rendered").parse().unwrap();
    assert!(rendered >= 10_000, "{rendered} drawn");
    assert_eq!(data(&dom, "illegal"), "1");

    // There is no time limit here, because other tests may keep the machine busy. The figure is
    // printed for interested readers.
    let frames: Vec<f64> =
        data(&dom, "frames").split(' ').map(|frame| frame.parse().unwrap()).collect();
    let [median, p90, slowest] = frames[..] else { panic!("{frames:?}") };
    println!(
        "{operations} operations, {} bytes: half of 60 frames within {median} ms, \
         9 of 10 within {p90} ms, the slowest {slowest} ms",
        page.len()
    );
}

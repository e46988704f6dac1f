//! Opens the page of a run in Chromium, and reads what it shows.
//!
//! The lanes are drawn on a canvas, which a test cannot read. So the page reports what it has drawn
//! in `data-` attributes of its body. A test steers it through the fragment of its address, as in
//! `view=3,14&click=call3`, where times are in milliseconds.
//!
//! This needs `chromium`, or the program that `CHROMIUM` names. Without it, the tests are skipped.

use std::ops::Range;

use rig::browser::{Browser, browse, data};
use serde_json::json;
use view::Run;

use crate::synthetic::Trace;

/// The HTML of a run.
pub struct Page {
    /// Tests run concurrently, so each needs a file of its own.
    pub file_name: &'static str,
    pub html: String,
}

impl Page {
    /// The page of a complete trace, with the usual limit on its size.
    pub fn render(file_name: &'static str, run: &Run, trace: &Trace) -> Page {
        Page::render_within(file_name, run, trace, view::page::LIMIT)
    }

    /// The page of a complete trace, whose data may take about `max_bytes`.
    pub fn render_within(
        file_name: &'static str,
        run: &Run,
        trace: &Trace,
        max_bytes: usize,
    ) -> Page {
        let html = view::page::page(run, trace.records.iter().cloned(), 0, max_bytes);
        Page { file_name, html }
    }

    /// Loads the page with this `fragment`, and asserts that it writes nothing to the console.
    /// `None` if there is no browser.
    #[track_caller]
    pub fn load(&self, fragment: &str) -> Option<Screen> {
        let (dom, console) = browse(self.file_name, &self.html, fragment)?;
        assert_eq!(console, "", "with the fragment {fragment:?}");
        Some(Screen { dom })
    }

    /// Opens the page in a running browser, and waits until it is drawn. Each `visit` needs another
    /// name, so that the wait cannot mistake the previous one for it.
    pub fn open_in(&self, browser: &mut Browser, visit: &str) {
        self.navigate(browser, visit, "");
    }

    /// The same with a `fragment`, which also serves as the name of the visit.
    pub fn open_at(&self, browser: &mut Browser, fragment: &str) {
        self.navigate(browser, &format!("at-{fragment}"), fragment);
    }

    fn navigate(&self, browser: &mut Browser, visit: &str, fragment: &str) {
        let path = rig::temporary_folder().join(self.file_name);
        std::fs::write(&path, &self.html).unwrap();

        let url = format!("file://{}?{visit}#{fragment}", path.display());
        browser.call("Page.navigate", json!({ "url": url }));
        browser.wait_for(&format!(
            "location.search === '?{visit}' && document.body?.dataset.ready === '1'"
        ));
    }
}

/// A page after its scripts have run.
pub struct Screen {
    pub dom: String,
}

impl Screen {
    /// The value of the body's attribute `data-<name>`.
    pub fn value(&self, name: &str) -> &str {
        data(&self.dom, name)
    }

    /// The same for an attribute that is a number.
    pub fn count(&self, name: &str) -> u64 {
        self.value(name).parse().unwrap()
    }

    /// The times between the left and the right edge, in nanoseconds. A margin before the start of
    /// the run counts as time 0.
    pub fn visible_span(&self) -> Range<u64> {
        let from: i64 = self.value("from").parse().unwrap();
        u64::try_from(from).unwrap_or(0)..self.count("to")
    }

    /// The HTML from the element with this id to the next one that has an id. The scripts, which
    /// contain all data of the run, are not searched.
    #[track_caller]
    pub fn element(&self, id: &str) -> &str {
        let markup = self.dom.split("<script").next().unwrap_or_default();
        let Some((_, rest)) = markup.split_once(&format!("id=\"{id}\"")) else {
            panic!("the page has no element #{id}");
        };
        rest.split(" id=\"").next().unwrap_or(rest)
    }

    /// Asserts that the element with this id contains all these texts.
    #[track_caller]
    pub fn assert_shows(&self, id: &str, texts: &[&str]) {
        assert_contains_all(self.element(id), texts);
    }
}

/// Asserts that a reader of the open page can see all these texts.
#[track_caller]
pub fn assert_visible(browser: &mut Browser, texts: &[&str]) {
    assert_contains_all(browser.value("document.body.innerText").as_str().unwrap(), texts);
}

/// Asserts that a JavaScript expression is true on the open page.
#[track_caller]
pub fn assert_script(browser: &mut Browser, expression: &str) {
    assert_eq!(browser.value(expression), true, "{expression}");
}

#[track_caller]
fn assert_contains_all(content: &str, texts: &[&str]) {
    for text in texts {
        assert!(content.contains(text), "no {text:?} in {content}");
    }
}

//! The page of `lab play` in a real browser.
//!
//! Each server has a horizontal *lane*, on which a fault is drawn as a *block*. The *marker* is the
//! server and time at which the next fault is added. Each change of the schedule starts a new run.
//!
//! The strings in this file are JavaScript, which reads the global variables of the page's scripts.

use rig::browser::Browser;
use serde_json::{Value, json};

use super::server::Server;

// The modifier keys of a key press, as the browser's protocol encodes them.
pub const NO_MODIFIER: u8 = 0;
pub const SHIFT: u8 = 8;

/// The element that shows the first fault.
pub const BLOCK: &str = "document.querySelector('.block')";

/// More than the number of elements on the page that can have the focus.
const MAX_TAB_PRESSES: usize = 60;

pub struct Page {
    pub browser: Browser,
    _server: Server,
}

/// The user's actions. Those that change the schedule wait for the new run.
impl Page {
    /// Opens the page on a run without faults. Returns `None` if no browser is installed.
    pub fn open() -> Option<Page> {
        Page::open_with(&[])
    }

    /// Like [`Page::open`], with these arguments for `lab play`.
    pub fn open_with(arguments: &[&str]) -> Option<Page> {
        Page::open_on(|| Server::start(arguments))
    }

    /// Like [`Page::open`], on a server that is started only if there is a browser.
    pub fn open_on(start_server: impl FnOnce() -> Server) -> Option<Page> {
        let mut browser = Browser::start()?;
        let server = start_server();
        browser.call("Page.navigate", json!({ "url": format!("http://{}/", server.address) }));
        browser.wait_for("document.body?.dataset.ready === '1'");
        Some(Page { browser, _server: server })
    }

    pub fn reload(&mut self) {
        self.value("delete document.body.dataset.ready");
        self.browser.call("Page.reload", json!({}));
        self.browser.wait_for("document.body?.dataset.ready === '1'");
        self.wait_for_run();
    }

    /// Changes the schedule, which the JavaScript `statements` know as `p`.
    pub fn change(&mut self, statements: &str) {
        self.value(&format!("change((p) => {{ {statements} }})"));
        self.wait_for_run();
    }

    /// Clicks the button with this id.
    pub fn click_button(&mut self, id: &str) {
        self.browser.click(&format!("$('{id}')"));
        self.wait_for_run();
    }

    /// Clicks the button that adds this kind of fault at the marker.
    pub fn click_tool(&mut self, label: &str) {
        let tools = "[...document.querySelectorAll('#tools button')]";
        self.browser.click(&format!("{tools}.find((tool) => tool.textContent === '{label}')"));
        self.wait_for_run();
    }

    /// Clicks into a server's lane, 40 pixels below its top.
    pub fn click_lane(&mut self, server: usize, at_ms: u64) {
        let x = self.number(&format!("canvas.getBoundingClientRect().x + x({at_ms} * MS)"));
        let y = self.number(&format!("canvas.getBoundingClientRect().y + y({server}) + 40"));
        self.browser.drag((x, y), 0.0);
        self.wait_for_run();
    }

    /// Grabs the first block away from its ends, and drags it to the right.
    pub fn drag_block(&mut self, pixels: f64) {
        let inside = self.browser.point(BLOCK, 0.3);
        self.browser.drag(inside, pixels);
        self.wait_for_run();
    }

    /// Drags only the right end of the first block.
    pub fn drag_end_of_block(&mut self, pixels: f64) {
        let handle = self.browser.point(&format!("{BLOCK}.lastChild"), 0.5);
        self.browser.drag(handle, pixels);
        self.wait_for_run();
    }

    pub fn press(&mut self, key: &str, modifier: u8) {
        self.browser.press(key, modifier);
        self.wait_for_run();
    }

    /// Presses the tab key until `condition` is true of the element `focused`.
    pub fn tab_until(&mut self, condition: &str) {
        let has_arrived = format!("((focused) => {condition})(document.activeElement)");
        for _ in 0..MAX_TAB_PRESSES {
            self.browser.press("Tab", NO_MODIFIER);
            if self.value(&has_arrived) == true {
                return;
            }
        }
        panic!("the tab key does not lead to it: {condition}");
    }

    /// Waits until no request is in flight or queued, and the page is drawn.
    pub fn wait_for_run(&mut self) {
        self.browser.wait_for("!running && !waiting && canvas.clientHeight === height");
    }
}

/// What the page shows.
impl Page {
    /// Evaluates JavaScript in the page.
    pub fn value(&mut self, expression: &str) -> Value {
        self.browser.value(expression)
    }

    pub fn number(&mut self, expression: &str) -> f64 {
        self.value(expression).as_f64().expect(expression)
    }

    /// The leaders of the run in the order of time, each with its term, such as `S0@T1`.
    pub fn leaders(&mut self) -> Vec<String> {
        let leaders = self.value("document.body.dataset.leaders");
        leaders.as_str().unwrap().split_whitespace().map(str::to_owned).collect()
    }

    /// The sentence that tells a learner what has happened, or what to try.
    pub fn hint(&mut self) -> String {
        self.value("hint.textContent").to_string()
    }

    /// Why the last action was refused, or what is wrong with the runs. Empty if nothing is.
    pub fn notice(&mut self) -> String {
        self.text_of("notice")
    }

    /// What a reader sees of the element with this id.
    pub fn text_of(&mut self, id: &str) -> String {
        let text = self.value(&format!("$('{id}').checkVisibility() ? $('{id}').innerText : ''"));
        text.as_str().unwrap().to_owned()
    }

    /// The schedule, in the format of its file.
    pub fn schedule(&mut self) -> Value {
        self.value("plan")
    }

    pub fn first_fault_start_ms(&mut self) -> u64 {
        self.value("plan.faults[0].at_ms").as_u64().unwrap()
    }

    pub fn first_fault_duration_ms(&mut self) -> u64 {
        self.value("plan.faults[0].lasts_ms").as_u64().unwrap()
    }

    /// The state that the lane of the first fault's server shows just after the fault has begun.
    pub fn state_during_first_fault(&mut self) -> Value {
        let spans = "lanes[plan.faults[0].who.server].spans";
        self.value(&format!("sampleAt({spans}, plan.faults[0].at_ms * MS + 1).down"))
    }

    pub fn marker_server(&mut self) -> Value {
        self.value("pinned.server")
    }

    pub fn marker_ms(&mut self) -> u64 {
        self.value("pinned.at").as_u64().unwrap()
    }

    /// The time from which the run differs from the one before, or null if the page marks none.
    pub fn divergence_ns(&mut self) -> Value {
        self.value("split")
    }

    #[track_caller]
    pub fn assert_no_script_errors(&self) {
        assert!(self.browser.problems.is_empty(), "{:?}", self.browser.problems);
    }
}

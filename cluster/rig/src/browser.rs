//! Drives a headless browser with a mouse and a keyboard, through the pipe of its debugging
//! protocol.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names).

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::{Folder, Process, is_installed};

/// The timeout for the page to reach an expected state, which allows for a busy machine.
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Browser features that are disabled, because loading their pages takes a third of the startup
/// time.
const UNUSED_PARTS: &str =
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess";

/// Saves `page` under `name` in `target/tmp`, and opens it at `#fragment`. Returns its HTML after
/// 4 s of virtual time, and the messages in the console. `None` without a browser.
///
/// A crash of the browser is not the fault of the page, so it is started again, at most twice.
pub fn browse(name: &str, page: &str, fragment: &str) -> Option<(String, String)> {
    let program = program()?;
    // target/debug/deps/page-…
    let test = std::env::current_exe().unwrap();
    let folder = test.ancestors().nth(3).unwrap().join("tmp").join(test.file_name().unwrap());
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join(name), page).unwrap();
    let url = format!("file://{}#{}", folder.join(name).display(), fragment.replace(' ', "%20"));
    let load = || Browser::launch(&program)?.load(&url);
    let loaded = load().or_else(|_| load()).or_else(|_| load());
    Some(loaded.unwrap_or_else(|problem| panic!("{program} did not load {url}: {problem}")))
}

/// The value of `data-name` on the body.
pub fn data<'a>(dom: &'a str, name: &str) -> &'a str {
    let start = dom.find(&format!("data-{name}=\"")).unwrap_or_else(|| panic!("no data-{name}"));
    dom[start..].split('"').nth(1).expect("a quoted value")
}

const RESIZE: &str = "Emulation.setDeviceMetricsOverride";

fn metrics(width: u32, height: u32, phone: bool) -> Value {
    let scale = if phone { 2 } else { 1 };
    json!({ "width": width, "height": height, "deviceScaleFactor": scale, "mobile": phone })
}

fn program() -> Option<String> {
    let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".into());
    is_installed(&program).then_some(program)
}

pub struct Browser {
    process: Process,
    profile: Folder,
    session: Value,
    calls: u64,
    /// The names of the events that have arrived.
    events: BTreeSet<String>,
    /// Errors of the page's scripts, and messages in its console.
    pub problems: Vec<String>,
}

impl Browser {
    /// Opens an empty window of 1400 by 800 pixels. `None` without a browser.
    pub fn start() -> Option<Browser> {
        Some(Browser::launch(&program()?).unwrap())
    }

    fn launch(program: &str) -> Result<Browser, String> {
        let profile = Folder::new("browser");
        // The browser reads calls from descriptor 3, and writes to descriptor 4.
        let mut command = Command::new("sh");
        command
            .args(["-c", "exec \"$@\" 3<&0 4>&1 </dev/null >/dev/null", "sh", program])
            .args(["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
            .args(["--no-first-run", "--disable-background-networking", "--disable-sync"])
            .args([UNUSED_PARTS, "--disable-component-update", "--remote-debugging-pipe"])
            .arg(format!("--user-data-dir={}", profile.display()))
            .stderr(File::create(profile.join("browser.log")).unwrap());
        let process = Process::with_separator(&mut command, 0);
        let (session, events, problems) = Default::default();
        let mut browser = Browser { process, profile, session, calls: 0, events, problems };
        let target = browser.try_call("Target.createTarget", json!({ "url": "about:blank" }))?;
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session = browser.try_call("Target.attachToTarget", attach)?["sessionId"].take();
        for part in ["Inspector", "Page", "Runtime", "Log"] {
            browser.try_call(&format!("{part}.enable"), json!({}))?;
        }
        browser.try_call(RESIZE, metrics(1400, 800, false))?;
        Ok(browser)
    }

    fn load(mut self, url: &str) -> Result<(String, String), String> {
        self.events.clear();
        self.try_call("Page.navigate", json!({ "url": url }))?;
        self.wait_for_event("Page.loadEventFired")?;
        let time = json!({ "policy": "pauseIfNetworkFetchesPending", "budget": 4000 });
        self.try_call("Emulation.setVirtualTimePolicy", time)?;
        self.wait_for_event("Emulation.virtualTimeBudgetExpired")?;
        let html = json!({ "expression": "document.documentElement.outerHTML" });
        let html = self.try_call("Runtime.evaluate", html)?["result"]["value"].take();
        Ok((html.as_str().ok_or("the page has no HTML")?.to_owned(), self.problems.join("\n")))
    }

    /// Calls a method of the Chrome DevTools Protocol, which must succeed.
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.try_call(method, params).unwrap_or_else(|problem| panic!("{method}: {problem}"))
    }

    fn try_call(&mut self, method: &str, params: Value) -> Result<Value, String> {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": params });
        if !self.session.is_null() {
            call["sessionId"] = self.session.clone();
        }
        let input = self.process.child.stdin.as_mut().expect("it is piped");
        let _ = input.write_all(format!("{call}\0").as_bytes()); // `receive` reports an exit
        loop {
            let mut message = self.receive()?;
            if message["id"] == self.calls {
                return message.get_mut("result").map(Value::take).ok_or(message.to_string());
            }
        }
    }

    fn wait_for_event(&mut self, name: &str) -> Result<(), String> {
        while !self.events.contains(name) {
            self.receive()?;
        }
        Ok(())
    }

    /// Reads the next message, and records it if it is an event.
    fn receive(&mut self) -> Result<Value, String> {
        let message = self.process.line_with("", PAGE_TIMEOUT).ok_or_else(|| {
            let log = std::fs::read_to_string(self.profile.join("browser.log"));
            format!("the browser has exited or hangs\n{}", log.unwrap_or_default())
        })?;
        let message: Value = serde_json::from_str(&message).map_err(|it| it.to_string())?;
        match message["method"].as_str() {
            Some("Inspector.targetCrashed") => return Err("the tab has crashed".to_owned()),
            Some("Runtime.exceptionThrown" | "Runtime.consoleAPICalled" | "Log.entryAdded") => {
                self.problems.push(message["params"].to_string());
            }
            event => self.events.extend(event.map(str::to_owned)),
        }
        Ok(message)
    }

    /// The size of the window in pixels, and whether it is that of a phone.
    pub fn resize(&mut self, width: u32, height: u32, phone: bool) {
        self.call(RESIZE, metrics(width, height, phone));
    }

    /// The value of an expression in the page.
    pub fn value(&mut self, expression: &str) -> Value {
        let call = json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut answer = self.call("Runtime.evaluate", call);
        assert!(answer["exceptionDetails"].is_null(), "{expression}: {answer}");
        answer["result"]["value"].take()
    }

    /// Waits until the expression is true.
    pub fn wait_for(&mut self, expression: &str) {
        crate::wait_until(expression, PAGE_TIMEOUT, || self.value(expression) == true);
    }

    fn mouse(&mut self, kind: &str, (x, y): (f64, f64), buttons: u8) {
        let button = if kind == "mouseMoved" { "none" } else { "left" };
        let event = json!({
            "type": kind, "x": x, "y": y, "button": button, "buttons": buttons, "clickCount": 1
        });
        self.call("Input.dispatchMouseEvent", event);
    }

    /// Presses the mouse at a point of the window, moves it by `by` pixels to the right in some
    /// steps, and releases it.
    pub fn drag(&mut self, (x, y): (f64, f64), by: f64) {
        self.mouse("mouseMoved", (x, y), 0);
        self.mouse("mousePressed", (x, y), 1);
        for step in (1..=5).filter(|_| by != 0.0) {
            self.mouse("mouseMoved", (x + by * f64::from(step) / 5.0, y), 1);
        }
        self.mouse("mouseReleased", (x + by, y), 0);
    }

    /// A point in the element that the expression returns, at the fraction `share` of its width and
    /// at half its height.
    pub fn point(&mut self, element: &str, share: f64) -> (f64, f64) {
        let edges = "(b => [b.x, b.y, b.width, b.height])";
        let edges = self.value(&format!("{edges}(({element}).getBoundingClientRect())"));
        let edge = |at: usize| edges[at].as_f64().unwrap();
        (edge(0) + edge(2) * share, edge(1) + edge(3) / 2.0)
    }

    pub fn click(&mut self, element: &str) {
        let point = self.point(element, 0.5);
        self.drag(point, 0.0);
    }

    /// Presses a key. `held` is 8 for the shift key, otherwise 0.
    pub fn press(&mut self, key: &str, held: u8) {
        let mut event = json!({ "type": "keyDown", "key": key, "modifiers": held });
        if key.chars().count() == 1 {
            event["text"] = json!(key);
        } else if key == "Tab" {
            event["windowsVirtualKeyCode"] = json!(9);
        }
        self.call("Input.dispatchKeyEvent", event.clone());
        event["type"] = json!("keyUp");
        self.call("Input.dispatchKeyEvent", event);
    }
}

impl Drop for Browser {
    /// Without its input, the browser exits and removes its temporary files, which a kill would
    /// leave behind. Its output ends when it has exited.
    fn drop(&mut self) {
        self.process.child.stdin = None;
        self.process.line_with("\0", Duration::from_secs(5));
    }
}

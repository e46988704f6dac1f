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
const DISABLE_UNUSED_FEATURES: &str =
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess";

/// The DevTools method that sets the size of the window.
const RESIZE: &str = "Emulation.setDeviceMetricsOverride";

// The values of `buttons` in a mouse event, which tells which buttons are held down.
const NO_BUTTON: u8 = 0;
const LEFT_BUTTON: u8 = 1;

/// The number of mouse movements in a drag.
const DRAG_STEPS: u8 = 5;

/// Saves `page` under `name` in `target/tmp`, and opens it at `#fragment`. Returns its HTML after
/// 4 s of virtual time, and the messages in the console. `None` without a browser.
///
/// A crash of the browser is not the fault of the page, so it is started again, at most twice.
pub fn browse(name: &str, page: &str, fragment: &str) -> Option<(String, String)> {
    let program = installed_program()?;

    // The test program is `target/debug/deps/NAME`, three levels below `target`.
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

/// The parameters of [`RESIZE`].
fn metrics(width: u32, height: u32, is_phone: bool) -> Value {
    let scale = if is_phone { 2 } else { 1 };
    json!({ "width": width, "height": height, "deviceScaleFactor": scale, "mobile": is_phone })
}

fn installed_program() -> Option<String> {
    let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".into());
    is_installed(&program).then_some(program)
}

/// The command that starts the browser, with its settings and its log in `profile`.
fn headless_command(program: &str, profile: &Folder) -> Command {
    // The browser reads calls from descriptor 3 and writes to descriptor 4, so a shell connects
    // those to the standard input and output.
    let mut command = Command::new("sh");
    command
        .args(["-c", "exec \"$@\" 3<&0 4>&1 </dev/null >/dev/null", "sh", program])
        .args(["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
        .args(["--no-first-run", "--disable-background-networking", "--disable-sync"])
        .args([DISABLE_UNUSED_FEATURES, "--disable-component-update", "--remote-debugging-pipe"])
        .arg(format!("--user-data-dir={}", profile.display()))
        .stderr(File::create(profile.join("browser.log")).unwrap());
    command
}

/// A running browser with one tab. It exits when this value is dropped.
pub struct Browser {
    process: Process,
    profile: Folder,
    /// The id that directs calls to the tab. It is null until the tab has been opened.
    session: Value,
    last_call_id: u64,
    /// The names of the events that have arrived.
    events: BTreeSet<String>,
    /// Errors of the page's scripts, and messages in its console.
    pub problems: Vec<String>,
}

impl Browser {
    /// Opens an empty window of 1400 by 800 pixels. `None` without a browser.
    pub fn start() -> Option<Browser> {
        Some(Browser::launch(&installed_program()?).unwrap())
    }

    fn launch(program: &str) -> Result<Browser, String> {
        let profile = Folder::new("browser");
        // Each message of the protocol ends with a zero byte.
        let process = Process::with_separator(&mut headless_command(program, &profile), b'\0');
        let mut browser = Browser {
            process,
            profile,
            session: Value::Null,
            last_call_id: 0,
            events: BTreeSet::new(),
            problems: Vec::new(),
        };

        // Open a tab, and subscribe to its events.
        let target = browser.try_call("Target.createTarget", json!({ "url": "about:blank" }))?;
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session = browser.try_call("Target.attachToTarget", attach)?["sessionId"].take();
        for domain in ["Inspector", "Page", "Runtime", "Log"] {
            browser.try_call(&format!("{domain}.enable"), json!({}))?;
        }
        browser.try_call(RESIZE, metrics(1400, 800, false))?;
        Ok(browser)
    }

    /// Loads a page and lets its timers run. Returns its HTML, and the messages in the console.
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

    /// Sends a call and waits for its answer. Events that arrive meanwhile are recorded.
    fn try_call(&mut self, method: &str, params: Value) -> Result<Value, String> {
        self.last_call_id += 1;
        let mut call = json!({ "id": self.last_call_id, "method": method, "params": params });
        if !self.session.is_null() {
            call["sessionId"] = self.session.clone();
        }
        let input = self.process.child.stdin.as_mut().expect("it is piped");
        let _ = input.write_all(format!("{call}\0").as_bytes()); // `receive` reports an exit

        loop {
            let mut message = self.receive()?;
            if message["id"] == self.last_call_id {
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
        let message: Value = serde_json::from_str(&message).map_err(|error| error.to_string())?;

        match message["method"].as_str() {
            Some("Inspector.targetCrashed") => return Err("the tab has crashed".to_owned()),
            Some("Runtime.exceptionThrown" | "Runtime.consoleAPICalled" | "Log.entryAdded") => {
                self.problems.push(message["params"].to_string());
            }
            Some(event) => {
                self.events.insert(event.to_owned());
            }
            None => {} // the answer to a call
        }
        Ok(message)
    }

    /// Sets the size of the window in pixels, and whether it is that of a phone.
    pub fn resize(&mut self, width: u32, height: u32, is_phone: bool) {
        self.call(RESIZE, metrics(width, height, is_phone));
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

    fn send_mouse_event(&mut self, kind: &str, (x, y): (f64, f64), buttons: u8) {
        let button = if kind == "mouseMoved" { "none" } else { "left" };
        let event = json!({
            "type": kind, "x": x, "y": y, "button": button, "buttons": buttons, "clickCount": 1
        });
        self.call("Input.dispatchMouseEvent", event);
    }

    /// Presses the mouse at a point of the window, moves it `distance` pixels to the right in a few
    /// steps, and releases it.
    pub fn drag(&mut self, (x, y): (f64, f64), distance: f64) {
        self.send_mouse_event("mouseMoved", (x, y), NO_BUTTON);
        self.send_mouse_event("mousePressed", (x, y), LEFT_BUTTON);
        if distance != 0.0 {
            for step in 1..=DRAG_STEPS {
                let moved = distance * f64::from(step) / f64::from(DRAG_STEPS);
                self.send_mouse_event("mouseMoved", (x + moved, y), LEFT_BUTTON);
            }
        }
        self.send_mouse_event("mouseReleased", (x + distance, y), NO_BUTTON);
    }

    /// A point in the element that the expression returns, at the fraction `share` of its width and
    /// at half its height.
    pub fn point(&mut self, element: &str, share: f64) -> (f64, f64) {
        let to_array = "(b => [b.x, b.y, b.width, b.height])";
        let bounds = self.value(&format!("{to_array}(({element}).getBoundingClientRect())"));
        let [x, y, width, height]: [f64; 4] = serde_json::from_value(bounds).unwrap();
        (x + width * share, y + height / 2.0)
    }

    /// Clicks the centre of the element that the expression `element` returns.
    pub fn click(&mut self, element: &str) {
        let point = self.point(element, 0.5);
        self.drag(point, 0.0);
    }

    /// Presses a key. `modifiers` is 8 for the shift key, otherwise 0.
    pub fn press(&mut self, key: &str, modifiers: u8) {
        let mut event = json!({ "type": "keyDown", "key": key, "modifiers": modifiers });
        if key.chars().count() == 1 {
            event["text"] = json!(key);
        } else if key == "Tab" {
            event["windowsVirtualKeyCode"] = json!(b'\t');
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

        // No message contains the separator, so this waits for the end of the output.
        self.process.line_with("\0", Duration::from_secs(5));
    }
}

//! Drives a headless browser with a mouse and a keyboard, through the pipe of its debugging
//! protocol.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names).

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

/// The time within which the page must come to a state, also on a busy machine.
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Browser {
    child: Child,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
    session: Value,
    calls: u64,
    /// Errors of the page's scripts, and messages in its console.
    pub problems: Vec<String>,
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Browser {
    /// `None` without a browser. `name` is that of the test.
    pub fn start(name: &str) -> Option<Browser> {
        let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".into());
        if Command::new(&program).arg("--version").output().is_err() {
            println!("SKIPPED: {program} is not installed");
            return None;
        }
        let profile = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("play-{name}"));
        let _ = std::fs::remove_dir_all(&profile);
        // The browser reads calls from descriptor 3, and writes to descriptor 4.
        let mut child = Command::new("sh")
            .args(["-c", "exec \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1", "sh", &program])
            .args(["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
            .args(["--no-first-run", "--disable-background-networking", "--disable-sync"])
            // The browser's own pages take a third of the time of its start.
            .arg("--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup")
            .args(["--disable-component-update", "--remote-debugging-pipe"])
            .arg(format!("--user-data-dir={}", profile.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (to, from) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let (from, problems) = (BufReader::new(from), Vec::new());
        let mut browser = Browser { child, to, from, session: Value::Null, calls: 0, problems };
        let target = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session = browser.call("Target.attachToTarget", attach)["sessionId"].take();
        for part in ["Page", "Runtime", "Log"] {
            browser.call(&format!("{part}.enable"), json!({}));
        }
        Some(browser)
    }

    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": params });
        if !self.session.is_null() {
            call["sessionId"] = self.session.clone();
        }
        self.to.write_all(format!("{call}\0").as_bytes()).unwrap();
        loop {
            let mut message = Vec::new();
            self.from.read_until(0, &mut message).unwrap();
            assert_eq!(message.pop(), Some(0), "the browser has ended");
            let mut message: Value = serde_json::from_slice(&message).unwrap();
            if message["id"] == self.calls {
                assert!(message["error"].is_null(), "{method}: {message}");
                return message["result"].take();
            }
            let event = message["method"].as_str().unwrap_or_default();
            if ["Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded"]
                .contains(&event)
            {
                self.problems.push(message["params"].to_string());
            }
        }
    }

    /// The size of the window in pixels, and whether it is that of a phone.
    pub fn resize(&mut self, width: u32, height: u32, phone: bool) {
        let (scale, size) = (if phone { 2 } else { 1 }, (width, height));
        let size = json!({ "width": size.0, "height": size.1, "deviceScaleFactor": scale, "mobile": phone });
        self.call("Emulation.setDeviceMetricsOverride", size);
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
        let start = labrt::now();
        while self.value(expression) != true {
            assert!(start.elapsed() < PAGE_TIMEOUT, "never true: {expression}");
            labrt::sleep(Duration::from_millis(10));
        }
    }

    fn mouse(&mut self, kind: &str, (x, y): (f64, f64), buttons: u8) {
        let button = if kind == "mouseMoved" { "none" } else { "left" };
        let event = json!({ "type": kind, "x": x, "y": y, "button": button, "buttons": buttons, "clickCount": 1 });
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

    /// A point in the element that the expression returns: at this share of its width, in the
    /// middle of its height.
    pub fn point(&mut self, element: &str, share: f64) -> (f64, f64) {
        let edges = format!(
            "(() => {{ const b = ({element}).getBoundingClientRect(); return [b.x, b.y, b.width, b.height]; }})()"
        );
        let edges = self.value(&edges);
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

//! Loads a page in a browser and returns it after its scripts have run. Tests of other crates
//! include this file.

use std::path::Path;
use std::process::Command;

/// The browser's own pages take a third of the time of its start.
const UNUSED_PARTS: &str =
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess";

/// The page, and the messages in the console. `None` without a browser.
///
/// If the browser crashes, returns nothing, or runs the page in a window without a size, this is
/// not the fault of the page. So it is started again, at most twice.
pub(crate) fn browse(name: &str, page: &str, fragment: &str) -> Option<(String, String)> {
    let browser = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".into());
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let note_width = "<script>document.documentElement.dataset.window = innerWidth;</script>";
    let page = page.replacen("<script", &format!("{note_width}<script"), 1);
    std::fs::write(&path, page).expect("it can be written");
    let profile = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-profile"));
    let mut failures = String::new();
    for _ in 0..3 {
        let output = Command::new(&browser)
            .args(["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
            .args(["--no-first-run", "--disable-background-networking", "--disable-sync"])
            .args([UNUSED_PARTS, "--disable-component-update", "--window-size=1400,800"])
            .args(["--virtual-time-budget=4000", "--enable-logging=stderr", "--dump-dom"])
            .arg(format!("--user-data-dir={}", profile.display()))
            .arg(format!("file://{}#{}", path.display(), fragment.replace(' ', "%20")))
            .output();
        let output = match output {
            Ok(output) => output,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let test = std::thread::current();
                println!("SKIPPED: {browser} is not installed [{}]", test.name().unwrap_or("?"));
                return None;
            }
            Err(error) => panic!("{browser}: {error}"),
        };
        let dom = String::from_utf8_lossy(&output.stdout).into_owned();
        let log = String::from_utf8_lossy(&output.stderr).into_owned();
        let loaded = dom.trim_end().ends_with("</html>") && dom.contains("<script");
        if output.status.success() && loaded && !dom.contains("data-window=\"0\"") {
            let console: Vec<_> = log.lines().filter(|line| line.contains("CONSOLE")).collect();
            return Some((dom, console.join("\n")));
        }
        failures += &format!("{}, {} bytes of page\n{log}\n", output.status, dom.len());
        let _ = std::fs::remove_dir_all(&profile);
    }
    panic!("{browser} did not load {}:\n{failures}", path.display());
}

/// The value of `data-name` on the body.
pub(crate) fn data<'a>(dom: &'a str, name: &str) -> &'a str {
    let start = dom.find(&format!("data-{name}=\"")).unwrap_or_else(|| panic!("no data-{name}"));
    dom[start..].split('"').nth(1).expect("a quoted value")
}

//! Draws the README's timeline: runs a *scene*, which is a script for a simulated cluster, renders
//! its trace as a web page, and lets Chromium take a screenshot.
//!
//! The scene takes the key, the value and the leaders from the output of `make example` that the
//! README quotes, so that the picture shows the example above it.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::workspace::Workspace;
use crate::{page, run, story};

const PICTURE: &str = "docs/pictures/timeline.png";

/// Hides the page's header and narrows its side panel, so that the timeline fills the picture.
const STYLE: &str = "<style>header { display: none; } .plain aside { width: 290px; }</style>";

const BROWSER_OPTIONS: [&str; 7] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-background-networking",
    "--hide-scrollbars",
    "--window-size=1100,380",
    // The page's scripts get a second to draw.
    "--virtual-time-budget=1000",
];

/// Runs the scene, and saves a screenshot of its page.
pub fn draw(workspace: &Workspace) -> Result<()> {
    let readme = fs::read_to_string(workspace.root.join("README.md")).context("README.md")?;
    let example = parse_example(&readme).context("README.md lacks the output of `make example`")?;

    let runs = workspace.folder.join("runs/readme");
    let page_path = runs.join("timeline.html");
    let html = render_scene(workspace, &runs, &example)?;
    fs::write(&page_path, html).with_context(|| format!("cannot write {}", page_path.display()))?;

    let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".to_owned());
    let mut browser = screenshot_command(&program, &page_path, &workspace.root.join(PICTURE));
    let output = match browser.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            println!("SKIPPED: {PICTURE}, because {program} is not installed");
            return Ok(());
        }
        output => output.with_context(|| format!("cannot start {program}"))?,
    };
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    println!("{PICTURE} shows {example}");
    Ok(())
}

/// Runs the scene with its files in the folder `runs`, and returns the HTML of its timeline.
fn render_scene(workspace: &Workspace, runs: &Path, example: &Value) -> Result<String> {
    let variable = run::EnvVar { name: story::EXAMPLE, value: example.to_string() };
    let run::SceneRun { story, folder } = run::named_scene("readme", workspace, runs, variable)?;

    let records = page::read_trace(&story, &folder)?;
    let data = page::timeline_json(String::new(), &story, records, None);
    let lesson = json!({ "end": story.end, "cuts": [], "logsAt": null });
    let html = view::page::lesson(&data, &lesson.to_string());
    Ok(html.replacen("</head>", &format!("{STYLE}</head>"), 1))
}

/// The command with which Chromium saves `page` as `picture`. Its profile goes next to the page.
fn screenshot_command(program: &str, page: &Path, picture: &Path) -> Command {
    let mut browser = Command::new(program);
    browser.args(BROWSER_OPTIONS);
    browser.arg(format!("--user-data-dir={}", page.with_file_name("browser").display()));
    browser.arg(format!("--screenshot={}", picture.display())).arg(page);
    browser
}

/// The example in the form that the scene reads: `[key, value, [old leader, new leader]]`.
fn parse_example(readme: &str) -> Option<Value> {
    let (put, old_leader) = call_and_leader(readme, "put ")?;
    let (_, new_leader) = call_and_leader(readme, "get ")?;
    let (key, value) = put.split_once(" = ")?;
    Some(json!([key, value, [old_leader, new_leader]]))
}

/// Finds a line such as `put a = b; S1 is the leader`, and returns `a = b` and 1.
fn call_and_leader<'a>(readme: &'a str, verb: &str) -> Option<(&'a str, usize)> {
    readme.lines().find_map(|line| {
        let (call, leader) = line.strip_prefix(verb)?.split_once("; S")?;
        Some((call, leader.strip_suffix(" is the leader")?.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_read_from_its_output() {
        let output = "put a = b; S1 is the leader\nget a = b, version 1; S0 is the leader";
        assert_eq!(parse_example(output), Some(json!(["a", "b", [1, 0]])));
        let readme = fs::read_to_string(handout::root().unwrap().join("README.md")).unwrap();
        assert!(
            parse_example(&readme).is_some(),
            "the output of `make example` has changed its form"
        );
    }
}

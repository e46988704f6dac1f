//! Draws the README's timeline. Its scene takes the key, the value and the leaders from the output
//! of `make example` that the README quotes, so that the picture shows the example above it.

use std::fs;
use std::io::ErrorKind;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::workspace::Workspace;
use crate::{page, run, story};

const PICTURE: &str = "docs/pictures/timeline.png";

/// The key, the value and the two leaders of the example.
fn example(readme: &str) -> Option<Value> {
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

/// Runs the scene, and saves a screenshot of its page.
pub fn draw(workspace: &Workspace) -> Result<()> {
    let readme = fs::read_to_string(workspace.root.join("README.md")).context("README.md")?;
    let example = example(&readme).context("README.md lacks the output of `make example`")?;

    let runs = workspace.folder.join("runs/readme");
    let variable = (story::EXAMPLE, example.to_string());
    let (story, run) = run::scene_with("readme", workspace, &runs, variable)?;

    // Write the page without its header, so that the timeline fills the picture.
    let data = page::data(String::new(), &story, page::records(&story, &run)?, None);
    let lesson = json!({ "end": story.end, "cuts": [], "logsAt": null });
    let style = "<style>header { display: none; } .plain aside { width: 290px; }</style></head>";
    let path = runs.join("timeline.html");
    let html = view::page::lesson(&data, &lesson.to_string()).replacen("</head>", style, 1);
    fs::write(&path, html).with_context(|| format!("cannot write {}", path.display()))?;

    // Take the screenshot.
    let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".to_owned());
    let mut browser = Command::new(&program);
    browser.args([
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-background-networking",
    ]);
    browser.args(["--hide-scrollbars", "--window-size=1100,380", "--virtual-time-budget=1000"]);
    browser.arg(format!("--user-data-dir={}", runs.join("browser").display()));
    browser.arg(format!("--screenshot={}", workspace.root.join(PICTURE).display())).arg(path);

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_read_from_its_output() {
        let output = "put a = b; S1 is the leader\nget a = b, version 1; S0 is the leader";
        assert_eq!(example(output), Some(json!(["a", "b", [1, 0]])));
        let readme = fs::read_to_string(handout::root().unwrap().join("README.md")).unwrap();
        assert!(example(&readme).is_some(), "the output of `make example` has changed its form");
    }
}

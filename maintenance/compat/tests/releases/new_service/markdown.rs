//! Finds the examples on a page, and compares their output with that of real servers.

use super::cluster::Cluster;

/// The text from the heading with this title to the next one of the second level.
pub(super) fn section<'a>(page: &'a str, title: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("## {title}\n")).expect(title);
    rest.split_once("\n## ").map_or(rest, |(section, _)| section)
}

/// The item with this number in the only numbered list of a text.
pub(super) fn item(text: &str, number: usize) -> &str {
    let (_, rest) = text.split_once(&format!("\n{number}. ")).expect("the list has that item");
    rest.split_once(&format!("\n{}. ", number + 1)).map_or(rest, |(item, _)| item)
}

/// The content of each fenced block in this language.
pub(super) fn blocks<'a>(text: &'a str, language: &str) -> Vec<&'a str> {
    let parts = text.split("```");
    parts.filter_map(|part| part.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// Sends each request that follows `$ call` on a page, and expects the reply on the next line.
pub(super) fn follow_calls(cluster: &Cluster, text: &str) {
    const PROMPT: &str = "\n$ call '";
    assert!(text.contains(PROMPT));
    for example in text.split(PROMPT).skip(1) {
        let (request, rest) = example.split_once("'\n").unwrap();
        assert_eq!(cluster.call(request), rest.lines().next().unwrap(), "{request}");
    }
}

/// Runs the commands in the `console` blocks of a text, and expects the output that it shows.
pub(super) fn follow_commands(cluster: &Cluster, text: &str) {
    let steps = parse_steps(text);
    assert!(!steps.is_empty(), "no commands in:\n{text}");

    for Step { host, command, output } in steps {
        let printed = match host {
            Some(id) => cluster.run_on_host(id, &command),
            None => cluster.run_on_workstation(&command),
        };

        // The numbers of log entries differ from run to run.
        let has_varying_digits = command.contains("snapshot");
        let comparable = |text: &str| {
            let mut text = text.to_owned();
            text.retain(|c| !(c.is_whitespace() || has_varying_digits && c.is_ascii_digit()));
            text
        };
        assert_eq!(comparable(&printed), comparable(&output), "{command}\n{printed}");
    }
}

/// A command of a page, and the output that the page shows for it.
struct Step {
    /// The server on whose host it runs, or `None` for the workstation.
    host: Option<usize>,
    command: String,
    output: String,
}

fn parse_steps(text: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    for line in blocks(text, "console").concat().lines().map(str::trim_start) {
        let new_step =
            |host, command: &str| Step { host, command: command.to_owned(), output: String::new() };
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(new_step(None, command));
        } else if let Some((id, command)) =
            line.strip_prefix("host").and_then(|rest| rest.split_once("# "))
        {
            steps.push(new_step(Some(id.parse().unwrap()), command));
        } else {
            let step = steps.last_mut().expect("a block begins with a command");
            match line.strip_prefix('>') {
                Some(continuation) => step.command += continuation,
                None => step.output += line,
            }
        }
    }
    steps
}

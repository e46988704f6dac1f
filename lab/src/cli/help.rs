//! The first page of `lab --help`, on which the commands stand in groups. Clap has only one heading
//! for all subcommands.

use clap::Subcommand as _;

/// A handout lacks some of these commands, and shows no group that would be empty.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Work on a lab", &["test", "watch", "log", "check", "sweep", "play"]),
    ("Examine one run", &["replay", "figure"]),
    ("Search for rare failures", &["hunt", "merge", "determinism", "explore"]),
    ("Hand out and grade", &["handout", "grade", "seeds"]),
    ("Build a service", &["new-service", "page"]),
];

/// The heading of the commands that are in no group.
const OTHERS: &str = "Maintain the labs";

/// The template from which clap prints the page.
pub fn template() -> String {
    let program = crate::Command::augment_subcommands(clap::Command::new("lab"));
    let names = program.get_subcommands().map(clap::Command::get_name);
    let others: Vec<&str> =
        names.filter(|name| GROUPS.iter().all(|(_, group)| !group.contains(name))).collect();

    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        text += &section(&program, title, names);
    }
    text += &section(&program, OTHERS, &others);
    text + "\nAdd -h or --help to a command to see its options.\n"
}

/// A heading, and a line for each of these commands that `program` has. Empty if it has none.
fn section(program: &clap::Command, title: &str, names: &[&str]) -> String {
    let mut lines = String::new();
    for name in names {
        if let Some(about) = program.find_subcommand(name).and_then(clap::Command::get_about) {
            lines += &format!("  {name:12} {about}\n");
        }
    }
    if lines.is_empty() { lines } else { format!("\n{title}:\n{lines}") }
}

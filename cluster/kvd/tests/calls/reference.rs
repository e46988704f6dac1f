//! The page "Options of kvd and kv", which is generated from the help of both programs.
//! `make record` writes it again.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use kvd::config::Settings;

const PAGE: &str = "../../docs/reference/kvd.md";

/// The text before this line is written by hand.
const GENERATED: &str = "<!-- `make record` generates the rest of this page from the help. -->\n";

/// The indentation of a description that does not fit next to a long name.
const CONTINUATION_INDENT: &str = "        ";

/// This many names of options fit into a line of the page.
const NAMES_PER_LINE: usize = 6;

/// An argument, an option or a subcommand in the help.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    /// For example, `--id ID`.
    name: String,
    about: String,
}

/// What `-h` prints for a command.
struct Help {
    about: String,
    subcommands: Vec<String>,
    arguments: Vec<Row>,
}

/// Runs a command such as `kv member` with `-h`, and parses its output.
fn help(command: &str) -> Help {
    let (program, words) = command.split_once(' ').unwrap_or((command, ""));
    let path = rig::program(program);
    let text = rig::succeeds(Command::new(path).args(words.split_whitespace()).arg("-h"));
    Help {
        about: text.lines().next().unwrap().trim_end_matches('.').to_owned(),
        subcommands: parse_rows(&text, "Commands:").into_iter().map(|row| row.name).collect(),
        arguments: [parse_rows(&text, "Arguments:"), parse_rows(&text, "Options:")].concat(),
    }
}

/// The rows under a heading of the help, except those that every command has.
fn parse_rows(text: &str, heading: &str) -> Vec<Row> {
    let section =
        text.split("\n\n").find_map(|section| section.strip_prefix(heading)).unwrap_or("");
    let mut rows: Vec<Row> = Vec::new();
    for line in section.lines().skip(1) {
        if line.starts_with(CONTINUATION_INDENT) {
            rows.last_mut().unwrap().about += line.trim();
        } else {
            let (name, about) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
            let name = name.replace(['<', '>', '[', ']'], "");
            rows.push(Row { name, about: about.trim().to_owned() });
        }
    }
    rows.retain(|row| !["help", "-h, --help", "-V, --version"].contains(&row.name.as_str()));
    rows
}

/// The line of `kvd.toml` for an option of the server, such as `id = ID` for `--id ID`. Returns
/// `None` for `--config`, which names that file.
fn toml_line(option: &str) -> Option<String> {
    let option = option.trim_start_matches('-');
    Some(match option.split_once(' ') {
        Some(("config", _)) => return None,
        Some(("cluster", _)) => "[cluster]".to_owned(),
        Some((name, number @ ("ID" | "BYTES"))) => format!("{name} = {number}"),
        Some((name, text)) => format!("{name} = \"{text}\""),
        None => format!("{option} = true"),
    })
}

/// The sections of a command and its subcommands. Options that were `shown` before are only named,
/// and `inherited` ones are left out.
fn render_sections(command: &str, inherited: &[Row], shown: &mut BTreeSet<Row>) -> String {
    let Help { about, subcommands, arguments } = help(command);
    let level = if command.contains(' ') { "###" } else { "##" };
    let mut page = format!("\n{level} {command}\n\n{about}.\n");

    let is_server = command == "kvd";
    let own_rows = arguments.iter().filter(|row| !inherited.contains(row));
    let (shown_before, table): (Vec<&Row>, Vec<&Row>) =
        own_rows.partition(|row| shown.contains(*row));
    let new_options = table.iter().copied().filter(|row| row.name.starts_with('-'));
    shown.extend(new_options.cloned());

    if is_server {
        page += &render_server_options(&table);
    } else if !table.is_empty() {
        page += &render_arguments(&table);
    }
    if !shown_before.is_empty() {
        page += &render_back_reference(&shown_before);
    }

    // The options of `kvd` itself are those of a server, which not every command takes.
    let inherited = if is_server { &[] } else { &arguments[..] };
    for name in subcommands {
        page += &render_sections(&format!("{command} {name}"), inherited, shown);
    }
    page
}

/// The table for `kvd` itself, which also shows each option's form in the configuration file.
fn render_server_options(rows: &[&Row]) -> String {
    let mut table = "\n| Option | In `kvd.toml` | Meaning |\n|---|---|---|\n".to_owned();
    for Row { name, about } in rows {
        let in_file = toml_line(name).map_or_else(String::new, |line| format!("`{line}` "));
        table += &format!("| `{name}` | {in_file}| {} |\n", escape_cell(about));
    }
    table
}

/// The table for any other command.
fn render_arguments(rows: &[&Row]) -> String {
    let mut table = "\n| Argument | Meaning |\n|---|---|\n".to_owned();
    for Row { name, about } in rows {
        table += &format!("| `{name}` | {} |\n", escape_cell(about));
    }
    table
}

/// The sentence that names the options which an earlier section has explained.
fn render_back_reference(options: &[&Row]) -> String {
    let names: Vec<String> =
        options.iter().map(|row| format!("`{}`", row.name.split(' ').next().unwrap())).collect();
    let lines: Vec<String> = names.chunks(NAMES_PER_LINE).map(|line| line.join(", ")).collect();
    format!("\nAs above: {}.\n", lines.join(",\n"))
}

fn escape_cell(text: &str) -> String {
    text.replace('|', "\\|")
}

#[test]
fn the_page_of_options_is_as_recorded() {
    let generated =
        ["kvd", "kv"].map(|program| render_sections(program, &[], &mut BTreeSet::new())).concat();
    let page = fs::read_to_string(PAGE).unwrap().replace("\r\n", "\n");
    let (by_hand, recorded) = page.split_once(GENERATED).unwrap();

    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return fs::write(PAGE, format!("{by_hand}{GENERATED}{generated}")).unwrap();
    }
    assert_eq!(recorded, generated, "docs/reference/kvd.md is stale; run `make record`");
}

#[test]
fn the_file_takes_every_option_in_the_form_that_the_page_shows() {
    let folder = rig::Folder::new("kvd-options");
    let file = folder.join("kvd.toml");

    for line in help("kvd").arguments.iter().filter_map(|row| toml_line(&row.name)) {
        // Fill in the placeholders that the parser would not accept.
        let line = line.replace("= ID", "= 1").replace("BYTES", "1").replace("FORMAT", "json");
        fs::write(&file, line.replace("[cluster]", "[cluster]\n1 = \"a:1\"")).unwrap();
        daemon::config::read::<Settings>(&file).unwrap_or_else(|problem| panic!("{problem:#}"));
    }
}

//! Extracts commands and configuration from the pages in `docs/servers`, for [`crate::manual`].
//!
//! A procedure is a section or a subsection, with commands in `console` blocks. A block's prompt
//! and the paragraph before it say where to run it, as [`Place`] describes.

const PAGES: [&str; 7] = [
    include_str!("../../../../docs/servers/operate.md"),
    include_str!("../../../../docs/servers/monitor.md"),
    include_str!("../../../../docs/servers/rollout.md"),
    include_str!("../../../../docs/servers/certificates.md"),
    include_str!("../../../../docs/servers/members.md"),
    include_str!("../../../../docs/servers/backup.md"),
    include_str!("../../../../docs/servers/repair.md"),
];

/// The heading of the section that installs a cluster and shows its configuration file.
pub const SET_UP: &str = "Set up three servers";

/// The heading of the section that shows the configuration file of a server that joins.
pub const REPLACE_SERVER: &str = "Replace a server";

/// Opens and closes a block of code in Markdown.
const FENCE: &str = "```";

/// The prompts of root and of an ordinary user. A line without one is a command's output.
const PROMPTS: [&str; 2] = ["# ", "$ "];

/// Where the commands of a block run.
pub enum Place {
    /// The prompt is `$`.
    Operator,
    /// The paragraph before the block ends with a phrase such as "On server 3:".
    Server(u32),
    /// Otherwise, one machine runs the whole block before the next one begins.
    AllInTurn,
}

/// A `console` block of the manual.
pub struct Block {
    /// The paragraph before the block, on one line.
    pub introduction: String,
    /// The commands, without their prompts.
    pub commands: Vec<String>,
    /// The lines that they print.
    pub output: Vec<String>,
    /// Whether the commands have the prompt of root.
    needs_root: bool,
}

impl Block {
    /// Parses the `code` between two fences, which follows `prose`. Returns `None` unless it is a
    /// `console` block.
    fn parse(prose: &str, code: &str) -> Option<Block> {
        let transcript = code.strip_prefix("console")?.replace("\\\n", "");
        let mut commands = Vec::new();
        let mut output = Vec::new();
        for line in transcript.lines().map(str::trim).filter(|line| !line.is_empty()) {
            match PROMPTS.iter().find_map(|prompt| line.strip_prefix(prompt)) {
                Some(command) => commands.push(command.to_owned()),
                None => output.push(line.to_owned()),
            }
        }

        let last_paragraph = prose.trim().rsplit("\n\n").next().unwrap_or_default();
        let introduction = last_paragraph.split_whitespace().collect::<Vec<_>>().join(" ");
        let needs_root = transcript.trim_start().starts_with('#');
        Some(Block { introduction, commands, output, needs_root })
    }

    pub fn place(&self) -> Place {
        if !self.needs_root {
            Place::Operator
        } else if let Some((_, id)) = self.introduction.split_once("On server ") {
            Place::Server(id.trim_end_matches(':').parse().expect("an id ends the paragraph"))
        } else {
            Place::AllInTurn
        }
    }
}

/// The text of the section with this `heading`.
pub fn section(heading: &str) -> &'static str {
    PAGES
        .iter()
        .flat_map(|page| page.split("\n## "))
        .flat_map(|section| section.split("\n### "))
        .find(|section| section.lines().next() == Some(heading))
        .unwrap_or_else(|| panic!("the manual has no section {heading:?}"))
}

/// The blocks of a section. Panics if there are none, because a test would then check nothing.
pub fn blocks(heading: &str) -> Vec<Block> {
    // Prose and code alternate between the fences.
    let mut parts = section(heading).split(FENCE);
    let mut blocks = Vec::new();
    while let (Some(prose), Some(code)) = (parts.next(), parts.next()) {
        blocks.extend(Block::parse(prose, code));
    }
    assert!(!blocks.is_empty(), "{heading:?} has no commands");
    blocks
}

/// The first block in a section that mentions `keyword` in one of its commands.
pub fn block(heading: &str, keyword: &str) -> Block {
    blocks(heading)
        .into_iter()
        .find(|block| block.commands.iter().any(|command| command.contains(keyword)))
        .unwrap_or_else(|| panic!("{heading:?} has no command with {keyword:?}"))
}

/// The first file in this `language` that a section shows.
pub fn file(heading: &str, language: &str) -> &'static str {
    let mut blocks = section(heading).split(FENCE).skip(1).step_by(2);
    blocks.find_map(|code| code.strip_prefix(language)).expect("the section shows such a file")
}

/// The manual's `kvd.toml` up to its list of members, adapted to server `id`.
pub fn listed_server_options(id: u32) -> String {
    let (options, _members) =
        file(SET_UP, "toml").split_once("[cluster]").expect("kvd.toml lists the members");
    options.replace("id = 1", &format!("id = {id}"))
}

/// The manual's `kvd.toml` for a server that joins, adapted to server `id`.
pub fn joining_server_options(id: u32) -> String {
    file(REPLACE_SERVER, "toml").replace("id = 4", &format!("id = {id}"))
}

/// `text` without what differs between two runs of a command: each number becomes 0, and each gap
/// one space.
pub fn shape(text: &str) -> String {
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut shape: Vec<char> =
        words.chars().map(|letter| if letter.is_ascii_digit() { '0' } else { letter }).collect();
    shape.dedup_by(|next, previous| *next == '0' && *previous == '0');
    shape.into_iter().collect()
}

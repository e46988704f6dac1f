//! Extracts commands and configuration from the pages in `docs/servers`, for [`crate::manual`].
//!
//! A procedure is a section or a subsection, with commands in `console` blocks. The paragraph
//! before a block says where to run it, and [`Place`] lists the phrases that are recognised.

const MEMBERS_PAGE: &str = include_str!("../../../../docs/servers/members.md");
const OPERATE_PAGE: &str = include_str!("../../../../docs/servers/operate.md");
const BACKUP_PAGE: &str = include_str!("../../../../docs/servers/backup.md");
const REPAIR_PAGE: &str = include_str!("../../../../docs/servers/repair.md");
const PAGES: [&str; 4] = [MEMBERS_PAGE, OPERATE_PAGE, BACKUP_PAGE, REPAIR_PAGE];

/// The heading of the section that installs a cluster and shows its configuration file.
pub const SET_UP: &str = "Set up three machines";

/// Opens and closes a block of code in Markdown.
const FENCE: &str = "```";

/// The prompts of root and of an ordinary user. A line without one is a command's output.
const PROMPTS: [char; 2] = ['#', '$'];

/// Where the commands of a block run, according to the paragraph before it.
pub enum Place {
    /// The paragraph ends with a phrase such as "On server 3:".
    Server(u32),
    /// It ends with "folder `certs`:", which only the operator's own machine has.
    Operator,
    /// It ends with "on all machines before the next one:", so they advance command by command.
    AllInLockstep,
    /// With any other ending, one machine runs the whole block before the next one begins.
    AllInTurn,
}

/// A `console` block of the manual.
pub struct Block {
    /// The paragraph before the block, on one line.
    pub introduction: String,
    /// The commands, without their prompts.
    pub commands: Vec<String>,
}

impl Block {
    /// Parses the `code` between two fences, which follows `prose`. Returns `None` unless it is a
    /// `console` block.
    fn parse(prose: &str, code: &str) -> Option<Block> {
        let commands = code
            .strip_prefix("console")?
            .replace("\\\n", "")
            .lines()
            .filter_map(|line| line.split_once(PROMPTS))
            .map(|(_indent, command)| command.to_owned())
            .collect();
        let last_paragraph = prose.trim().rsplit("\n\n").next().unwrap_or_default();
        Some(Block { introduction: last_paragraph.replace('\n', " "), commands })
    }

    pub fn place(&self) -> Place {
        if let Some((_, id)) = self.introduction.split_once("On server ") {
            Place::Server(id.trim_end_matches(':').parse().expect("an id ends the paragraph"))
        } else if self.introduction.ends_with("folder `certs`:") {
            Place::Operator
        } else if self.introduction.ends_with("on all machines before the next one:") {
            Place::AllInLockstep
        } else {
            Place::AllInTurn
        }
    }
}

/// The text of the first section whose heading begins with `heading`.
fn section(heading: &str) -> &'static str {
    PAGES
        .iter()
        .flat_map(|page| page.split("\n## "))
        .flat_map(|section| section.split("\n### "))
        .find(|section| section.starts_with(heading))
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

/// The commands of the first block in a section that mentions `keyword` in one of them.
pub fn commands_of_block(heading: &str, keyword: &str) -> Vec<String> {
    blocks(heading)
        .into_iter()
        .map(|block| block.commands)
        .find(|commands| commands.iter().any(|command| command.contains(keyword)))
        .unwrap_or_else(|| panic!("{heading:?} has no command with {keyword:?}"))
}

/// The manual's `kvd.toml` up to its list of members, adapted to server `id`.
pub fn server_options(id: u32) -> String {
    let mut parts = section(SET_UP).split(FENCE);
    let file = parts.find_map(|code| code.strip_prefix("toml")).expect("the manual shows kvd.toml");
    let (options, _members) = file.split_once("[cluster]").expect("kvd.toml lists the members");
    options.replace("id = 1", &format!("id = {id}"))
}

/// The line of `kvd.toml` that a joining server has in place of the list of members. The manual
/// shows it as inline code.
pub fn join_option() -> &'static str {
    let mut spans = MEMBERS_PAGE.split('`');
    spans.find(|code| code.starts_with("join = ")).expect("the manual shows the option `join`")
}

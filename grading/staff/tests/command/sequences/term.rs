//! The random inputs of a term with two labs, and random changes to them.
//!
//! ```text
//!   results.toml    the term file           lab1.toml, lab1.key    a lab's grade file and key
//!   roster.csv      the term's roster       lab1.csv               a lab's worksheet from Moodle
//!   inbox/lab1/     a lab's uploads         results/lab1/          its results and by-hand.csv
//! ```
//!
//! Lab 1 is due in January 2040 and lab 2 in February. Days are those of the lab's month.

use std::collections::BTreeMap;

use crate::course::SERVER;
use crate::office::Office;
use crate::random_histories::Random;

// No name is part of a word that the grader prints.
pub const STUDENTS: [&str; 5] = ["amy", "bob", "kim", "raj", "zoe"];
pub const TEAMS: [&str; 2] = ["tiger", "zebra"];
pub const LABS: [&str; 2] = ["lab1", "lab2"];

/// Bob names his folders so that only an alias identifies them.
const BOB: usize = 1;
const BOBS_ALIAS: &str = "bobcat";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Platform {
    Moodle,
    Canvas,
    /// Folders, with a roster that has their times.
    Spreadsheet,
    Gradescope,
    /// Folders without a roster, of which Amy's is a repository.
    Git,
}

pub const PLATFORMS: [Platform; 5] = {
    use Platform::*;
    [Moodle, Canvas, Spreadsheet, Gradescope, Git]
};

impl Platform {
    pub fn of(seed: u64) -> Platform {
        PLATFORMS[seed as usize % PLATFORMS.len()]
    }
}

#[derive(Clone, Copy, Debug)]
enum Change {
    GradeFile,
    Key,
    Policy,
    Deadline,
    Extension,
    Arrived,
    TeamsOfLab,
    TeamsOfTerm,
    Alias,
    Enrolment,
    TimeOnPlatform,
    Upload,
    BrokenUpload,
    Withdrawal,
    Adjustment,
}

const WEIGHTED_CHANGES: [Change; 18] = {
    use Change::*;
    [
        GradeFile,
        Key,
        Policy,
        Deadline,
        Extension,
        Arrived,
        TeamsOfLab,
        TeamsOfTerm,
        Alias,
        Enrolment,
        TimeOnPlatform,
        Upload,
        Upload,
        Upload,
        BrokenUpload,
        Withdrawal,
        Adjustment,
        Adjustment,
    ]
};

/// Students are positions in [`STUDENTS`].
#[derive(Default)]
struct Lab {
    deadline: u64,
    extensions: BTreeMap<usize, String>,
    arrived: BTreeMap<usize, String>,
    /// The line for the term file, if any.
    teams: String,
    /// The newest upload of each student.
    uploads: BTreeMap<usize, Upload>,
    has_withdrawal: bool,
    /// The day of the newest commit in Amy's repository.
    commit_day: u64,
    adjustments: String,
}

struct Upload {
    name: String,
    day: u64,
}

pub struct Term<'a> {
    office: &'a Office,
    pub random: Random,
    pub platform: Platform,
    /// What has happened, for the report of a failure.
    pub log: Vec<String>,
    labs: [Lab; 2],
    /// The lines of the term file for late days, and for teams.
    policy: String,
    teams: String,
    has_alias: bool,
    /// The student whom the roster lacks.
    dropped: Option<usize>,
}

impl Term<'_> {
    pub fn new(office: &Office, seed: u64) -> Term<'_> {
        let platform = Platform::of(seed);
        let mut term = Term {
            office,
            random: Random { state: seed },
            platform,
            log: vec![format!("GRADE_SEQUENCE={seed}: {platform:?}")],
            labs: Default::default(),
            policy: String::new(),
            teams: String::new(),
            has_alias: false,
            dropped: None,
        };

        for lab in 0..LABS.len() {
            for change in [
                Change::GradeFile,
                Change::Key,
                Change::Policy,
                Change::Deadline,
                Change::Adjustment,
            ] {
                term.apply(change, lab, 0);
            }
            // The last student sends nothing at first.
            for student in 0..STUDENTS.len() - 1 {
                term.apply(Change::Upload, lab, student);
            }
            if term.random.below(2) == 0 {
                term.apply(Change::TeamsOfLab, lab, 0);
            }
        }
        term.write_files();
        term
    }

    /// The command that grades a whole lab into `results` or `fresh`.
    pub fn command(&self, lab: usize, parent: &str) -> String {
        let name = LABS[lab];
        let roster = if self.platform == Platform::Moodle {
            format!(" --roster {name}.csv")
        } else {
            String::new()
        };
        format!(
            "cargo lab grade --points {name}.toml --secret @{name}.key --term {parent}.toml\
             {roster} --out-of 20 --submission inbox/{name}/* --out {parent}/{name}"
        )
    }

    pub fn some_upload(&mut self, lab: usize) -> String {
        self.random.choose(&Vec::from_iter(self.labs[lab].uploads.values())).name.clone()
    }

    /// Puts other work into the folder `mailed`, under the name of one of the uploads. The lab's
    /// adjustments are removed, because they could make up for losing that work.
    pub fn mail_correction(&mut self, lab: usize) {
        self.labs[lab].adjustments.clear();
        self.write_files();

        let folder = format!("mailed/{}", LABS[lab]);
        let mut path = format!("{folder}/{}", self.some_upload(lab));
        if self.platform != Platform::Canvas {
            path += &format!("/{SERVER}");
        }
        if self.platform == Platform::Gradescope {
            self.office
                .files
                .write(&format!("{folder}/submission_metadata.yml"), self.metadata(lab));
        }

        let work = self.random.choose(&["95", "still broken"]);
        self.log.push(format!("#   {path}: {work}"));
        self.office.files.write(&path, work);
    }

    /// Changes one input of a lab, or of the whole term.
    pub fn change(&mut self, lab: usize) {
        let change = self.random.choose(&WEIGHTED_CHANGES);
        let student = self.random.below(STUDENTS.len() as u64) as usize;
        self.log.push(format!("# {change:?}, {}, {}", LABS[lab], STUDENTS[student]));
        self.apply(change, lab, student);
        self.write_files();
    }

    fn apply(&mut self, change: Change, lab: usize, student: usize) {
        let name = LABS[lab];
        let day = 9 + self.random.below(7);
        match change {
            Change::GradeFile => {
                let points = self.random.choose(&[100, 200, 400]);
                self.office.write_grade_file(&format!("{name}.toml"), name, points);
            }
            Change::Key => self
                .office
                .files
                .write(&format!("{name}.key"), format!("{:032}", self.random.below(100))),
            Change::Policy => {
                let cost = self.random.choose(&[0.1, 0.2]);
                self.policy = format!("late_days = {}\nlate_cost = {cost}", self.random.below(5));
            }
            Change::Deadline => self.labs[lab].deadline = 9 + self.random.below(5),
            Change::Extension => {
                toggle(&mut self.labs[lab].extensions, student, self.random.below(5).to_string())
            }
            Change::Arrived => toggle(&mut self.labs[lab].arrived, student, noon(lab, day)),
            Change::TeamsOfLab => self.labs[lab].teams = self.form_team(lab),
            Change::TeamsOfTerm => self.teams = self.form_team(lab),
            Change::Alias => self.has_alias = !self.has_alias,
            Change::Enrolment => self.dropped = self.dropped.xor(Some(student)),
            Change::TimeOnPlatform => {
                if let Some(upload) = self.labs[lab].uploads.get_mut(&student) {
                    upload.day = day;
                }
            }
            Change::Upload => {
                let percent = self.random.choose(&["20", "40", "70", "100"]);
                self.upload(lab, student, percent, day);
            }
            Change::BrokenUpload => self.upload(lab, student, "broken", day),
            Change::Withdrawal => self.withdraw(lab, student),
            Change::Adjustment => {
                let name = self.random.choose(&[STUDENTS[student], TEAMS[0]]);
                let points = self.random.choose(&["-10,", "4,", ",60"]);
                self.labs[lab].adjustments += &format!("{name},{points},a reason\n");
            }
        }
    }

    /// A line with one team or none. Its members mostly send the same work for `lab`.
    fn form_team(&mut self, lab: usize) -> String {
        if self.random.below(5) == 0 {
            return "teams = {}".to_owned();
        }

        let members = [self.random.choose(&[0, 1]), self.random.choose(&[2, 3, 4, 4])];
        let all_have_sent =
            members.iter().all(|member| self.labs[lab].uploads.contains_key(member));
        if all_have_sent && self.random.below(4) > 0 {
            for member in members {
                self.upload(lab, member, "90", 14);
            }
        }
        let name = self.random.choose(&[TEAMS[0], TEAMS[0], TEAMS[1]]);
        format!("teams = {{ {name} = {:?} }}", members.map(|member| STUDENTS[member]))
    }

    /// At most one upload of a lab is deleted, because losing most means that the staff tidied up.
    fn withdraw(&mut self, lab: usize, student: usize) {
        if !self.labs[lab].has_withdrawal
            && let Some(upload) = self.labs[lab].uploads.remove(&student)
        {
            self.labs[lab].has_withdrawal = true;
            self.office.shell(&format!("rm -rf 'inbox/{}/{}'", LABS[lab], upload.name));
        }
    }

    fn is_repository(&self, student: usize) -> bool {
        self.platform == Platform::Git && student == 0
    }

    fn upload(&mut self, lab: usize, student: usize, work: &str, day: u64) {
        let login = STUDENTS[student];
        let name = match self.platform {
            Platform::Moodle => format!("{login} Ng_{}{student}_assignsubmission_file", lab + 1),
            Platform::Canvas => {
                let late = if day > self.labs[lab].deadline { "_LATE" } else { "" };
                format!("ng{login}{late}_1{student}_{}_server.rs", 100 + self.log.len())
            }
            Platform::Gradescope => format!("submission_{student}"),
            Platform::Spreadsheet if student == BOB => BOBS_ALIAS.to_owned(),
            Platform::Spreadsheet | Platform::Git => login.to_owned(),
        };
        let path = format!("inbox/{}/{name}", LABS[lab]);
        self.log.push(format!("#   {path}: {work} on day {day}"));

        if self.is_repository(student) {
            self.commit(lab, &path, work);
        } else if self.platform == Platform::Canvas {
            self.office.files.write(&path, work);
        } else {
            self.office.files.write(&format!("{path}/{SERVER}"), work);
        }
        self.labs[lab].uploads.insert(student, Upload { name, day });
    }

    /// Commits work. A new repository first gets the handout and an earlier attempt.
    fn commit(&mut self, lab: usize, path: &str, work: &str) {
        if !self.office.files.path(path).exists() {
            self.office.shell(&format!("git init --quiet --template= {path}"));
            self.labs[lab].commit_day = 6;
            self.commit(lab, path, "// to do\n");
            self.commit(lab, path, "80");
        }

        self.labs[lab].commit_day += 2;
        let time = noon(lab, self.labs[lab].commit_day.min(28));
        self.office.files.write(&format!("{path}/{SERVER}"), work);
        self.office.shell(&format!(
            "cd {path} && git add --all && GIT_COMMITTER_DATE={time} git -c user.name=a \
             -c user.email=a@x -c maintenance.auto=0 commit --allow-empty -m x --date {time}"
        ));
    }

    /// Writes the inputs that depend on several choices.
    fn write_files(&self) {
        let files = &self.office.files;
        files.write("results.toml", self.term_file());
        for (lab, name) in LABS.iter().enumerate() {
            let adjustments = &self.labs[lab].adjustments;
            files.write(
                &format!("results/{name}/by-hand.csv"),
                format!("name,add,set,reason\n{adjustments}"),
            );
            match self.platform {
                Platform::Moodle => files.write(&format!("{name}.csv"), self.roster(lab)),
                _ => files.write("roster.csv", self.roster(lab)),
            }
            if self.platform == Platform::Gradescope {
                files.write(&format!("inbox/{name}/submission_metadata.yml"), self.metadata(lab));
            }
        }
    }

    fn term_file(&self) -> String {
        let mut text = format!("{}\n{}\n", self.policy, self.teams);
        if !matches!(self.platform, Platform::Moodle | Platform::Git) {
            text += "roster = 'roster.csv'\n";
        }
        for (position, (name, lab)) in LABS.iter().zip(&self.labs).enumerate() {
            let deadline = noon(position, lab.deadline).replace("T12", "T23");
            text += &format!("[assignment.{name}]\nresults = 'results/{name}'\n");
            text += &format!("deadline = {deadline}\n{}\n", lab.teams);
            for (table, values) in [("extensions", &lab.extensions), ("arrived", &lab.arrived)] {
                for (&student, value) in values {
                    text += &format!("{table}.{} = {value}\n", STUDENTS[student]);
                }
            }
        }
        text
    }

    /// Only Moodle's depends on the `lab`.
    fn roster(&self, lab: usize) -> String {
        let mut text = String::from(match self.platform {
            Platform::Moodle => {
                "Identifier,Full name,Email address,Grade,Maximum Grade,\
                 Last modified (submission)\n"
            }
            Platform::Canvas => {
                "Student,ID,SIS Login ID,Section,lab1 (1),lab2 (2)\nPoints Possible,,,,20,20\n"
            }
            _ => "name,login,alias,lab1 - Submission Time,lab2 - Submission Time\n",
        });

        for student in (0..STUDENTS.len()).filter(|&student| Some(student) != self.dropped) {
            let login = STUDENTS[student];
            let alias = if student == BOB && self.has_alias { BOBS_ALIAS } else { "" };
            let time = |lab: usize| {
                self.labs[lab]
                    .uploads
                    .get(&student)
                    .map_or("-".to_owned(), |upload| noon(lab, upload.day))
            };
            text += &match self.platform {
                Platform::Moodle => format!(
                    "Participant {}{student},{login} Ng,{login}@x,,20.00,{}\n",
                    lab + 1,
                    time(lab)
                ),
                Platform::Canvas => format!("\"Ng, {login}\",1{student},{login},A,,\n"),
                _ => format!("{login} Ng,{login},{alias},{},{}\n", time(0), time(1)),
            };
        }
        text
    }

    fn metadata(&self, lab: usize) -> String {
        let mut text = String::new();
        for (&student, Upload { name, day }) in &self.labs[lab].uploads {
            text += &format!("{name}:\n  :submitters:\n  - :name: {} Ng\n", STUDENTS[student]);
            text += &format!("  :created_at: {}\n", noon(lab, *day));
        }
        text
    }
}

fn noon(lab: usize, day: u64) -> String {
    format!("2040-0{}-{day:02}T12:00:00Z", lab + 1)
}

/// Removes a student's entry, or adds one if she has none.
fn toggle(table: &mut BTreeMap<usize, String>, student: usize, value: String) {
    if table.remove(&student).is_none() {
        table.insert(student, value);
    }
}

//! Downloads and gradebooks of learning platforms, and lists of repositories.

use std::process::Command;

use crate::office::{Office, SERVER};
use crate::text;

/// Packs a project with one file, as `in/NAME`.
fn archive(office: &Office, name: &str, source: &str) {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_ustar();
    header.set_size(source.len() as u64);
    tar.append_data(&mut header, format!("labs/{SERVER}"), source.as_bytes()).unwrap();
    office.write(&format!("in/{name}"), tar.into_inner().unwrap());
}

fn outcome(work: &str, days: u64, percent: u64) -> (String, u64, u64) {
    (work.to_owned(), days, percent)
}

/// Adds an earlier assignment to the term file, with results in `first`.
const FIRST: &str = "[assignment.'Lab 1']\ndeadline = 2040-01-05T23:59:00Z\nresults = '@/first'";

#[test]
fn a_gradebook_of_canvas_comes_back_with_points_and_a_total() {
    let office = Office::new();
    office.term(&format!("extensions = {{ 'Eve Adams' = 7, evan = 1 }}\n{FIRST}"));
    office.write(
        "in/roster.csv",
        "Student,ID,SIS User ID,SIS Login ID,Section,Quiz (7),Lab 2 (8),Current Score\n\
         \x20   Points Possible,,,,,5,100,(read only)\n\
         \"O'Brien, Seán\",11,s1,sob,A,4,,1\n\"Adams, Eve\",12,s2,eadams,A,3,,1\n\
         \"=cmd, Kim\",13,s3,kim,B,2,55,1\n\"Student, Test\",99,,x1,A,,,\n",
    );
    office.write(
        "first/obriensean_11/report.json",
        r#"{"status":"graded","points":7,"late_days":3}"#,
    );
    archive(&office, "obrienseán_LATE_11_500_labs.tar", "old");
    archive(&office, "obrienseán_LATE_11_501_labs-1.tar", "new");
    office.write("in/obrienseán_LATE_11_502_report.pdf", "%PDF");
    office.write("in/adamseve_LATE_12_503_server-1.rs", "mod table;\nmine");
    office.write("in/adamseve_LATE_12_504_table.rs", "table");
    office.write(
        "in/adamseve_LATE_12_505_clerk.rs",
        include_str!("../../../../lab/handout/data/stubs/kvsrv/clerk.rs"),
    );
    archive(&office, "adamseve_77_506_labs.tar", "a namesake");
    let printed = office.grade("--term @/term.toml --roster @/in/roster.csv");
    assert_eq!(office.outcome("sob"), outcome("new", 0, 10));
    let notes = office.notes("sob");
    assert!(notes.contains("not obrienseán_LATE_11_500") && notes.contains("marks it as late"));
    assert_eq!(office.outcome("eadams"), outcome("mine", 0, 0));
    assert_eq!(office.read("out/eadams/submission/kvsrv/src/server/table.rs"), "table");
    assert!(office.notes("eadams").contains("clerk.rs is taken for kvsrv/src/clerk.rs"));
    for remark in
        ["evan under `extensions`", "adamseve_77 is not in the roster", "found for: kim\n"]
    {
        assert!(printed.contains(remark), "{remark}: {printed}");
        assert!(office.read("out/needs-a-look.txt").contains(remark), "{remark}");
    }
    assert!(office.read("out/class.csv").contains("\n\"kim\",missing,,100.00,"));
    office.pretend_graded("sob", 81.0);
    office.run("--out @/out --table");
    assert_eq!(
        office.read("out/gradebook.csv"),
        "\u{feff}Student,ID,SIS User ID,SIS Login ID,Section,Lab 2 (8),Term total (Final Points)\n\
         \x20   Points Possible,,,,,100.00,(read only)\n\
         \"O'Brien, Seán\",11,s1,sob,A,81.00,88.00\n\
         \"Adams, Eve\",12,s2,eadams,A,,0.00\n\"'=cmd, Kim\",13,s3,kim,B,55,0.00\n"
    );
    assert!(office.read("out/term.csv").contains("\nsob,\"O'Brien, Seán\",7.00,81.00,88.00,3\n"));
}

#[test]
fn a_worksheet_of_moodle_has_the_times_and_gets_the_points() {
    let office = Office::new();
    let header = "Identifier,Full name,Email address,Status,Grade,Last modified (submission)";
    let ada = "Participant 5,Ada Byron,ada@x,Submitted,@,\"Friday, 20 January 2040, 1:00 PM\"";
    let others = "Participant 6,Wei Li,w1@x,Submitted - 1 day 2 hours late,,20/1/40 1:00\n\
                  Participant 7,Wei Li,w2@x,Submitted,,20/1/40 1:00\n";
    office.write("roster.csv", format!("{header}\n{}\n{others}", ada.replace(",@", ",")));
    for student in ["Ada Byron_5", "Wei Li_6", "Wei Li_7"] {
        archive(&office, &format!("{student}_assignsubmission_file/labs.tar"), student);
        office.write(&format!("in/{student}_assignsubmission_file/figures.zip"), "x");
        office.write(&format!("in/{student}_assignsubmission_onlinetext/onlinetext.html"), "x");
    }
    office.grade("--term @/term.toml --roster @/roster.csv");
    assert_eq!(office.outcome("ada@x"), outcome("Ada Byron_5", 3, 20));
    assert_eq!(office.outcome("w1@x"), outcome("Wei Li_6", 2, 0));
    assert!(office.notes("w2@x").contains("is not understood"));
    office.pretend_graded("ada@x", 80.0);
    office.run("--out @/out --table");
    let expected = format!("\u{feff}{header},Term total\n{},80.00\n", ada.replace(",@", ",80.00"));
    assert!(office.read("out/gradebook.csv").starts_with(&expected));
}

#[test]
fn an_export_of_gradescope_names_its_authors_and_times() {
    let office = Office::new();
    let author = |name: &str| format!("  - :name: X\n    :sid: '1'\n    :email: {name}@x\n");
    let (ada, bob, eve) = (author("ada"), author("bob"), author("eve"));
    let metadata = format!(
        "---\nsubmission_1:\n  :submitters:\n{ada}  :created_at: 2040-01-17 08:00:00.1 Z\n\
         submission_2:\n  :submitters:\n{eve}{bob}  :created_at: 2040-01-15 08:00:00.1 Z\n"
    );
    office.write("in/submission_metadata.yml", metadata);
    office.write(&format!("in/submission_1/{SERVER}"), "one");
    office.write("in/submission_2/server.rs", "two");
    office.grade("--term @/term.toml");
    assert_eq!(office.outcome("ada@x"), outcome("one", 2, 0));
    assert_eq!(office.outcome("bob@x+eve@x"), outcome("two", 0, 0));
    let table = office.read("out/class.csv");
    let names: Vec<&str> = table.lines().filter_map(|line| line.split('"').nth(1)).collect();
    assert_eq!(names, ["ada@x", "bob@x", "eve@x"]);
}

#[test]
fn without_a_roster_names_are_guessed_and_the_guesses_are_noted() {
    let office = Office::new();
    let late = "2040-01-18T12:00:00Z";
    let arrived = format!("Ada_Byron_1301 = {late}, Wei_Li_8 = {late}, Eve = 2040-01-22T12:00:00Z");
    office.term(&format!("extensions = {{ eve = 7 }}\narrived = {{ {arrived} }}\n{FIRST}"));
    for name in ["Ada_Byron_1234", "Wei_Li_1", "Wei_Li_2"] {
        office.write(&format!("first/{name}/report.json"), r#"{"late_days":3}"#);
    }
    for name in ["Ada Byron_1301", "Wei Li_8"] {
        archive(&office, &format!("{name}_assignsubmission_file_labs.tar"), "a");
    }
    archive(&office, "Eve.tar", "a");
    archive(&office, "bob@x_9_handin.tar", "ninth");
    archive(&office, "bob@x_10_handin.tar", "tenth");
    archive(&office, "kim.tar", "one");
    office.write(&format!("in/kim/{SERVER}"), "another");
    office.grade("--term @/term.toml");
    assert_eq!(office.outcome("Ada_Byron_1301"), outcome("a", 0, 30));
    assert!(office.notes("Ada_Byron_1301").contains("In Lab 1, Ada_Byron_1234 is taken"));
    assert_eq!(office.outcome("Wei_Li_8"), outcome("a", 3, 0));
    assert!(office.notes("Wei_Li_8").contains("No result of Lab 1"));
    assert_eq!(office.outcome("Eve"), outcome("a", 0, 0));
    assert!(office.notes("Eve").contains("extension for eve"));
    assert_eq!(office.outcome("bob@x").0, "tenth");
    assert_eq!(office.report("kim")["status"], "unreadable", "their order is unknown");
}

#[test]
fn repositories_are_collected_from_a_list_of_urls() {
    let office = Office::new();
    let commit = |source: &str| {
        office.write(&format!("server/ada/{SERVER}"), source);
        for words in ["init", "add --all", "-c user.name=a -c user.email=a@x commit --message=x"] {
            let mut git = Command::new("git");
            git.current_dir(office.path("server/ada")).env("GIT_CONFIG_GLOBAL", "/dev/null");
            git.env("GIT_COMMITTER_DATE", "2040-01-10T00:00:00Z");
            git.env("GIT_AUTHOR_DATE", "2040-01-10T00:00:00Z");
            let output = git.args(words.split(' ')).output().unwrap();
            assert!(output.status.success(), "{}", text(&output));
        }
    };
    let server = office.path("server").display().to_string();
    office.write("urls.txt", format!("file://{server}/ada\nfile://{server}/eve.git\n"));
    let collect = || {
        office.run(
            "--points @/grade.toml --term @/term.toml --roster @/urls.txt --collect @/clones \
             --out @/out --read-only",
        )
    };
    for source in ["first", "second"] {
        commit(source);
        collect();
        assert_eq!(office.outcome("ada"), outcome(source, 0, 0));
    }
    assert!(office.read("out/needs-a-look.txt").contains("the submission cannot be cloned"));
    std::fs::remove_dir_all(office.path("server")).unwrap();
    collect();
    assert_eq!(office.outcome("ada").0, "second");
    assert!(office.notes("ada").contains("An older copy is graded"));
    // The clones are ordinary submissions, for other machines.
    office.run("--points @/grade.toml --out @/other --read-only --submission @/clones/*");
    assert_eq!(office.read(&format!("other/ada/submission/{SERVER}")), "second");
}

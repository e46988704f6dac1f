//! Ordinary slips of the staff lose nothing, and several graders can share a folder.

use std::fs;
use std::process::Stdio;

use crate::office::{Office, SERVER};
use crate::text;

/// An office in which Ada is five days late.
fn with_ada() -> Office {
    let office = Office::new();
    office.write(&format!("in/ada/{SERVER}"), "work");
    office.term("arrived = { ada = 2040-01-20T12:00:00Z }");
    office
}

/// What a command prints that must fail.
fn refusal(office: &Office, words: &str) -> String {
    let output = office.command(words).output().unwrap();
    assert!(!output.status.success(), "{words}: {}", text(&output));
    text(&output)
}

const GRADE: &str = "--points @/grade.toml --out @/out --read-only --submission @/in/*";

#[test]
fn a_forgotten_term_file_forgives_nothing() {
    let office = with_ada();
    office.grade("--term @/term.toml");
    assert!(office.grade("").contains("as before: --term"));
    assert_eq!(office.outcome("ada").2, 20);
    // Earlier releases wrote no settings.
    fs::remove_file(office.path("out/settings.json")).unwrap();
    assert!(refusal(&office, GRADE).contains("ada was graded with a term file"));
    office.grade("--no-term");
    assert_eq!(office.outcome("ada").2, 0);
    assert!(office.read("out/needs-a-look.txt").contains("counted the same files as 5 days late"));
}

#[test]
fn another_key_is_noticed() {
    let office = with_ada();
    office.write("one", "0123456789abcdef");
    office.write("two", "0123456789abcdeg");
    office.write(&format!("in/bob/{SERVER}"), "work");
    office.write(&format!("in/eve/{SERVER}"), "work");
    office.grade("--secret @@/one");
    let again = "--again ADA --out @/out --read-only --secret";
    assert!(refusal(&office, &format!("{again} @@/two")).contains("another key"));
    office.run(&format!("{again} @@/one"));
    office
        .run("--points @/grade.toml --out @/out --read-only --submission @/in/bob --secret @@/two");
    assert!(office.read("out/bob/index.html").contains("used another key"));
    assert!(office.read("out/needs-a-look.txt").contains("another key than the others: bob\n"));
    // Earlier releases kept only the seeds.
    office.write("old/ada/report.json", include_str!("report-80358a1.json"));
    office.write("old/ada/grade.toml", office.read("grade.toml"));
    assert!(refusal(&office, "--again ada --out @/old --secret @@/one").contains("another key"));
}

#[test]
fn new_files_with_an_old_time_of_arrival_are_noted() {
    let office = with_ada();
    office.term("arrived = { ada = 2040-01-14T12:00:00Z }");
    office.grade("--term @/term.toml");
    office.write(&format!("in/ada/{SERVER}"), "later work");
    office.grade("--term @/term.toml");
    let page = office.read("out/ada/index.html");
    assert!(page.contains("had other files with the same time of arrival"), "{page}");
}

#[test]
fn points_by_hand_have_a_file_and_edited_tables_are_kept() {
    let office = with_ada();
    office.write("roster.csv", "login\nada\neve\n");
    office.grade("--roster @/roster.csv");
    office.pretend_graded("ada", 60.0);
    let table = || office.run("--out @/out --table");
    table();
    let edited = office.read("out/class.csv").replace("60.00", "65.00");
    office.write("out/class.csv", &edited);
    office
        .write("out/by-hand.csv", "name;add;set;reason\nAda;2,5;;<b>oral\neve;;40;ill\nal;1;;x\n");
    let printed = table();
    assert!(printed.contains("class.edited-1.csv") && printed.contains("line 4: al matches no"));
    assert_eq!(office.read("out/class.edited-1.csv"), edited);
    office.grade("");
    let class = office.read("out/class.csv");
    assert!(class.contains("\"ada\",graded,62.50,") && class.contains("\"eve\",missing,40.00,"));
    assert!(office.read("out/gradebook.csv").ends_with("\nada,62.50,62.50\neve,40.00,40.00\n"));
    let page = office.read("out/ada/index.html");
    assert!(page.contains("62.50 of") && page.contains("+2.5 points by hand: &lt;b&gt;oral"));
    office.write("out/by-hand.csv", "name,add,set,reason\nada,1,,\n");
    assert!(refusal(&office, GRADE).contains("line 2: needs a name"));
    office.write("out/by-hand.csv", "");
    table();
    assert_eq!(office.report("ada")["points"], 60.0);
    assert!(!office.path("out/class.edited-2.csv").exists());
}

#[test]
fn a_table_replaces_no_other_file() {
    let office = with_ada();
    office.write("roster.csv", "login\nada\n");
    assert!(refusal(&office, &format!("{GRADE} --csv @/roster.csv")).contains("--roster"));
    assert_eq!(office.read("roster.csv"), "login\nada\n");
    // The table of an earlier release is replaced, unless its points were changed.
    for (points, is_kept) in [("10.00", false), ("12.00", true)] {
        office.write(&format!("{points}/ada/report.json"), include_str!("report-80358a1.json"));
        let table = format!("name,status,points,max_points\n\"ada\",graded,{points},10.00\n");
        office.write(&format!("{points}/class.csv"), table);
        office.run(&format!("--out @/{points} --table"));
        assert!(office.read(&format!("{points}/class.csv")).contains("\"ada\",graded,10.00,"));
        assert_eq!(office.path(&format!("{points}/class.edited-1.csv")).exists(), is_kept);
    }
}

#[test]
fn several_graders_at_once_write_the_lists_of_one() {
    let office = Office::new();
    for number in 0..40 {
        let source = if number % 7 == 0 { "static mut X: u8 = 0;" } else { "fn f() {}" };
        office.write(&format!("in/s{number}/{SERVER}"), source);
    }
    office.grade("");
    let start = |part: u32| {
        let words = format!("{} --part {part}/3", GRADE.replace("@/out", "@/shared"));
        office.command(&words).stdout(Stdio::null()).spawn().unwrap()
    };
    for mut worker in [1, 2, 3].map(start) {
        assert!(worker.wait().unwrap().success());
    }
    assert_eq!(office.read("shared/class.csv").lines().count(), 41);
    for list in ["class.csv", "needs-a-look.txt"] {
        assert_eq!(office.read(&format!("shared/{list}")), office.read(&format!("out/{list}")));
    }
}

//! Tests share a browser, but nothing that their pages store in it.

use std::fs;

use serde_json::{Value, json};

use super::TIMEOUT;
use super::children::test_of_pages;
use crate::browser::Browser;
use crate::{Folder, Process, wait_until};

/// The number of browser profiles that the test program with this process id has on the disk.
pub(super) fn profiles_of(process: u32) -> usize {
    let prefix = format!("browser-{process}-");
    let entries = fs::read_dir(std::env::temp_dir()).unwrap().filter_map(Result::ok);
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)).count()
}

#[test]
fn the_next_test_gets_the_same_browser_without_its_state() {
    let folder = Folder::new("rig");
    let page = folder.join("page.html");
    fs::write(&page, "<title>page</title>").unwrap();
    let open_page = || {
        let mut browser = Browser::start()?;
        browser.call("Page.navigate", json!({ "url": format!("file://{}", page.display()) }));
        browser.wait_for("document.title === 'page'");
        Some(browser)
    };

    let Some(mut first) = open_page() else { return };
    first.value("localStorage.left = 'behind'; setInterval(() => console.log('first'), 0)");
    first.resize(300, 300, false);
    drop(first);

    let mut second = open_page().unwrap();
    assert_eq!(profiles_of(std::process::id()), 1);
    assert_eq!(second.value("localStorage.getItem('left')"), Value::Null);
    assert_eq!(second.value("innerWidth"), 1400);
    assert_eq!(second.problems, Vec::<String>::new());
}

/// The profile of a browser that was not dropped is deleted only after the browser has exited.
#[test]
fn browsers_exit_with_their_test_program() {
    if crate::browser::installed_program().is_none() {
        return;
    }

    let mut program = Process::spawn(&mut test_of_pages());
    assert!(program.line_with("profiles: 2", TIMEOUT).is_some());
    assert_eq!(program.exit_code(TIMEOUT), Some(0));
    wait_until("the exit of both browsers", TIMEOUT, || profiles_of(program.child.id()) == 0);
}

//! Keeps docs/services/time.md up to date: each of its calls must get the reply that it shows.

use rig::Servers;
use serde_json::Value;

use crate::{TIMEOUT, call, serve_all};

const GUIDE: &str = include_str!("../../../../docs/services/time.md");

#[test]
fn the_calls_in_the_guide_get_the_replies_that_it_shows() {
    let servers = Servers::start("jobs", TIMEOUT, serve_all);

    let examples: Vec<&str> = GUIDE.split("\n$ call ").skip(1).collect();
    assert!(!examples.is_empty(), "the guide has no calls");

    for example in examples {
        let mut lines = example.lines();
        let arguments = lines.next().unwrap();
        let shown: Value = serde_json::from_str(lines.next().unwrap()).unwrap();

        let words: Vec<&str> = arguments.split(' ').map(|word| word.trim_matches('\'')).collect();
        assert_eq!(call(&servers, &words), shown, "call {arguments}");
    }
}

//! Requests and replies appear in the events of a run as short texts, with at most three elements
//! of each collection, 40 characters of each string, and about 300 bytes in all.

use std::collections::BTreeMap;
use std::sync::Arc;

use labrpc::{Method, Network, Server, Service};
use labrt::events::{self, Event, Record, Rpc, Sink, rpc};
use labrt::sim;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::enabled_end;

#[derive(Serialize, Deserialize)]
struct Shard {
    number: Option<u8>,
    name: String,
    keys: BTreeMap<(u8, u8), Vec<u32>>,
}

#[derive(Serialize, Deserialize)]
enum Refusal {
    WrongGroup { current: u64 },
    Busy(Vec<Vec<Vec<String>>>),
}

enum Install {}

impl Method for Install {
    const SERVICE: &'static str = "Group";
    const METHOD: &'static str = "Install";
    type Args = Shard;
    type Reply = Result<(), Refusal>;
}

/// Collects the text of each request and reply.
#[derive(Default)]
struct TextSink {
    texts: Mutex<Vec<String>>,
}

impl Sink for TextSink {
    fn record(&self, record: &Record) {
        use rpc::What::{Reply, Request};
        if let Event::Rpc(Rpc { what: Request { text } | Reply { text }, .. }) = &record.event {
            self.texts.lock().push(text.clone());
        }
    }
}

/// How the events show one call.
struct ShownCall {
    request: String,
    reply: String,
}

/// Sends `shard` to a server that replies with `refusal()`.
fn show_call(shard: Shard, refusal: fn() -> Refusal) -> ShownCall {
    let run = sim::run(sim::Config::new(1), move || {
        let sink = Arc::new(TextSink::default());
        let _listening = events::listen(sink.clone());
        let network = Network::new();
        let service = Service::new("Group").method::<Install>(move |_| Err(refusal()));
        network.add_server("server", Server::new().add(service));

        let _ = enabled_end(&network, "client", "server").call::<Install>(&shard);
        sink.texts.lock().clone()
    });

    let [request, reply] = run.result.unwrap().try_into().expect("a request and a reply");
    ShownCall { request, reply }
}

fn empty_shard() -> Shard {
    Shard { number: None, name: String::new(), keys: BTreeMap::new() }
}

#[test]
fn short_messages_are_shown_whole() {
    let shown = show_call(empty_shard(), || Refusal::WrongGroup { current: 4 });

    assert_eq!(shown.request, "{number: None, name: \"\", keys: {}}");
    assert_eq!(shown.reply, "Err(WrongGroup{current: 4})");
}

#[test]
fn long_strings_and_collections_are_abbreviated() {
    // The lists have 0, 2, 4, 6 and 8 elements, and the name has 42 characters.
    let keys = (0..5).map(|key| ((key, 0), (0..u32::from(key) * 2).collect())).collect();
    let shard = Shard { number: Some(3), name: "é\n".repeat(21), keys };

    let shown = show_call(shard, || Refusal::WrongGroup { current: 4 });

    let name = "é\\n".repeat(20);
    let keys = "{(0, 0): [], (1, 0): [0, 1], (2, 0): [0, 1, 2, …, 4 in all], …, 5 in all}";
    assert_eq!(shown.request, format!("{{number: 3, name: \"{name}\"…, keys: {keys}}}"));
}

/// Even with three elements at each level, this reply would show 27 strings.
#[test]
fn a_deeply_nested_message_is_cut_off() {
    let shown =
        show_call(empty_shard(), || Refusal::Busy(vec![vec![vec!["x".repeat(99); 9]; 9]; 9]));

    assert!(shown.reply.len() < 400, "{}", shown.reply);
    assert!(shown.reply.ends_with('…'), "{}", shown.reply);
}

//! The contents of requests and replies in the events of a run.

use std::collections::BTreeMap;
use std::sync::Arc;

use labrpc::{Method, Network, Server, Service};
use labrt::events::{self, Event, Record, Rpc, Sink, rpc};
use labrt::sim;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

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

#[derive(Default)]
struct Texts(Mutex<Vec<String>>);

impl Sink for Texts {
    fn record(&self, record: &Record) {
        use rpc::What::{Reply, Request};
        if let Event::Rpc(Rpc { what: Request { text } | Reply { text }, .. }) = &record.event {
            self.0.lock().push(text.clone());
        }
    }
}

#[test]
fn messages_are_shown_as_short_texts() {
    let texts = Arc::new(Texts::default());
    let sink = Arc::clone(&texts);
    let run = sim::run(sim::Config::new(1), move || {
        let _listening = events::listen(sink);
        let network = Network::new();
        let service = Service::new("Group").method::<Install>(|shard| match shard.number {
            Some(_) => Err(Refusal::WrongGroup { current: 4 }),
            None => Err(Refusal::Busy(vec![vec![vec!["x".repeat(99); 9]; 9]; 9])),
        });
        network.add_server("server", Server::new().add(service));
        let end = network.make_end("client").unwrap();
        network.connect("client", "server").unwrap();
        network.enable("client", true).unwrap();
        let keys = (0..5).map(|key| ((key, 0), (0..u32::from(key) * 2).collect())).collect();
        let name = "é\n".repeat(21);
        let _ = end.call::<Install>(&Shard { number: Some(3), name, keys });
        let _ = end.call::<Install>(&Shard { number: None, name: "".into(), keys: [].into() });
    });
    run.result.unwrap();
    let texts = texts.0.lock();
    let keys = "{(0, 0): [], (1, 0): [0, 1], (2, 0): [0, 1, 2, …, 4 in all], …, 5 in all}";
    assert_eq!(texts[0], format!("{{number: 3, name: \"{}\"…, keys: {keys}}}", "é\\n".repeat(20)));
    assert_eq!(texts[1], "Err(WrongGroup{current: 4})");
    assert_eq!(texts[2], "{number: None, name: \"\", keys: {}}");
    assert!(texts[3].len() < 400 && texts[3].ends_with('…'), "{}", texts[3]);
}

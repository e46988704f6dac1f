//! What a program does with a disk before Raft starts from it.

use labrt::Persister;
use labrt::sim::{self, Config};
use raft::consensus::{Member, MemberKind};
use raft::offline::{begin_era, begin_group_with, is_settled, replace_members};
use raft::{Error, Options, Raft, ServerId, Tuning};

use crate::{commit, start, used_disk};

#[test]
fn a_log_is_settled_once_it_has_an_entry_of_the_new_era() {
    let disk = used_disk();
    let run = sim::run(Config::new(1), move || {
        assert!(is_settled(&disk).unwrap());
        begin_era(&disk).unwrap();
        assert!(!is_settled(&disk).unwrap());
        let (raft, applied) = start(&disk).unwrap();
        commit(&raft, &applied, 1);
        assert!(is_settled(&disk).unwrap());
    });
    run.result.unwrap();
}

#[test]
fn a_new_group_begins_with_the_given_state_and_members() {
    let run = sim::run(Config::new(1), || {
        let disk = Persister::new();
        begin_group_with(&disk, b"state".to_vec()).unwrap();
        let list = [Member { id: ServerId::new(0), kind: MemberKind::Voter, address: "a".into() }];
        replace_members(&disk, &list).unwrap();
        let (raft, _applied) = start(&disk).unwrap();
        raft.inspect(|node| {
            assert_eq!((node.base().index.get(), node.base().term.get()), (1, 1));
            let (_, entry) = node.entries().next().expect("the log has the members");
            assert_eq!(Member::decode(&entry.command), Some(list.to_vec()));
        });
        assert_eq!(disk.read_snapshot(), b"state");
    });
    run.result.unwrap();
}

#[test]
fn a_service_can_refuse_the_saved_commands() {
    let (peers, persister) = (vec![labrpc::Network::new().make_end("self").unwrap()], used_disk());
    let options = Options { peers, me: 0, persister, tuning: Tuning::default() };
    let started = Raft::start_if(options, |commands| Err(commands.count().to_string()));
    assert!(matches!(started, Err(Error::Unreadable(count)) if count == "10"));
}

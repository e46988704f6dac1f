//! Part 5C: requests of overtaken controllers. They arrive repeatedly and late, at groups that have
//! already made later changes, also after a restart from a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvapi::{Error, Get, GetReply, PutArgs, Version};
use labrpc::{Method, Service};
use rsm::{Snapshot as _, StateMachine as _};
use shardkv::group::{GroupClerk, Machine, Request};
use shardkv::messages::{
    Chunk, CopyArgs, CopyReply, CopyShard, DeleteArgs, DeleteShard, FreezeArgs, FreezeShard,
    InstallArgs, InstallShard, ShardReply, ThawArgs,
};
use shardkv::{Change, ConfigNum, Gid, ShardConfig, ShardId};
use tester::kv::TestClerk;
use tester::{ServerName, assert_eq, check_snapshots, hosted, lab_test};

use crate::harness::{Sharded, Spread, background, group};

const CALL_LIMIT: Duration = Duration::from_secs(1);
const REFUSED: Result<Result<(), Error>, shardkv::group::Unanswered> = Ok(Err(Error::WrongGroup));

/// Small, so that a server takes a snapshot after a few requests.
const MAX_RAFT_STATE: Option<usize> = Some(1000);

fn clerk_of(s: &Sharded, gid: u64) -> GroupClerk {
    let servers = s.kv.cluster().group(gid).server_names();
    GroupClerk::new(s.kv.cluster().make_client().ends_to(&servers))
}

/// The shard that moves first when `gid` joins, and its keys.
fn first_to_move(s: &Sharded, gid: u64, spread: &Spread) -> (ShardId, Spread) {
    let mut change = s.sck.query().unwrap();
    change.join_balance(group(gid)).unwrap();
    let moved = ShardId::all().find(|shard| change.gid_of(*shard) == Gid::new(gid)).unwrap();
    (moved, spread.in_shards(|shard| shard == moved))
}

/// A shard moves to another group, and clients write to it there. Then its Install request arrives
/// again: before and after a restart of the group, and after the shard has moved back. The written
/// data must stay, and a client with the old configuration must not see the old copy.
#[test]
fn an_install_that_comes_again_5c() {
    lab_test!(|| {
        let title = "Test (5C): an Install comes again ...";
        let s = Sharded::new(title, true, MAX_RAFT_STATE);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        s.start_group(gid);
        let (shard, moved) = first_to_move(&s, gid, &spread);
        assert_eq!(s.join(&s.sck, gid), Change::Done);
        let num = s.sck.query().unwrap().num();
        // The values that the controller has sent.
        let first = Version::new(1);
        let entries = moved.keys.iter().cloned().zip(moved.values.iter().cloned());
        let mut entries: Vec<_> = entries.map(|(key, value)| (key, value, first)).collect();
        entries.sort();
        let chunk = Chunk { number: 0, entries, is_last: true };
        let install = InstallArgs { shard, chunk, num };

        let (new_group, key) = (clerk_of(&s, gid), &moved.keys[0]);
        // If a read is wrong, the linearizability check names the answer that no order of the
        // operations explains.
        let read = |clerk: &TestClerk| {
            s.kv.get(clerk, key).unwrap();
            s.kv.check_porcupine();
        };
        assert_eq!(s.kv.put(&ck, key, "newer", first), Ok(()));
        assert_eq!(new_group.install_shard(CALL_LIMIT, &install), Ok(Ok(())));
        read(&ck);
        s.shutdown(gid);
        s.start_servers(gid);
        assert_eq!(new_group.install_shard(CALL_LIMIT, &install), Ok(Ok(())));
        read(&ck);

        // A clerk with this configuration, which makes no requests for some time.
        let away = s.kv.make_clerk();
        read(&away);
        assert_eq!(s.leave(&s.sck, gid), Change::Done);
        assert_eq!(s.kv.put(&ck, key, "newest", Version::new(2)), Ok(()));
        let _ = new_group.install_shard(CALL_LIMIT, &install);
        read(&away);
        let late = new_group.install_shard(CALL_LIMIT, &install);
        assert_eq!(late, REFUSED, "an Install of an old configuration is not refused");
        s.finish();
    });
}

/// A shard is frozen in order to be moved. A Delete of an earlier move arrives late and must not
/// remove the data. A server that was cut off does not know yet that the shard is frozen, and lacks
/// the last write. It must not give a copy to anyone.
#[test]
fn a_frozen_shard_keeps_its_data_5c() {
    lab_test!(|| {
        let title = "Test (5C): a Delete comes late ...";
        let s = Sharded::new(title, true, MAX_RAFT_STATE);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        s.start_group(gid);
        assert_eq!(s.join(&s.sck, gid), Change::Done);
        let earlier = s.sck.query().unwrap().num();
        assert_eq!(s.leave(&s.sck, gid), Change::Done);
        let (shard, moved) = first_to_move(&s, gid, &spread);

        let (first, key) = (s.kv.cluster().group(1), &moved.keys[0]);
        let behind = (s.leader(1) + 1) % first.n();
        first.disconnect_all(behind);
        assert_eq!(s.kv.put(&ck, key, "newer", Version::new(1)), Ok(()));
        // The next change begins here. Its controller disappears after the first Freeze.
        let num = s.sck.query().unwrap().num().next();
        let old_group = clerk_of(&s, 1);
        assert_eq!(old_group.freeze_shard(CALL_LIMIT, shard, num), Ok(Ok(())));
        let client = s.kv.cluster().make_client();
        let lonely = GroupClerk::new(client.ends_to(&[first.server_name(behind)]));
        for num in [num, num.next(), earlier, ConfigNum::new(1)] {
            let copy = CopyArgs { shard, num, number: 0, after: None };
            let copied = lonely.copy_shard(CALL_LIMIT, &copy);
            assert!(copied.is_err(), "a copy of a shard that was not frozen there: {copied:?}");
        }
        let late = old_group.delete_shard(CALL_LIMIT, shard, earlier);
        assert_eq!(late, REFUSED, "a Delete of an old configuration is not refused");
        first.connect_one(behind);

        let (reader, wanted) = (s.kv.make_clerk(), key.clone());
        let kv = s.kv.clone();
        let waits = background(move || kv.get(&reader, &wanted));
        assert_eq!(s.join(&s.sck, gid), Change::Done);
        assert_eq!(waits.recv(), Ok(Ok(("newer".to_owned(), Version::new(2)))));
        s.finish();
    });
}

/// A fake group without Raft, which records the configuration number in each request of a
/// controller.
#[derive(Clone, Default)]
struct Witness {
    machine: Arc<labrt::Mutex<Machine>>,
    numbers: Arc<labrt::Mutex<Vec<(&'static str, ConfigNum)>>>,
}

impl Witness {
    fn answer<M, Q>(&self, service: Service, num: fn(&Q) -> ConfigNum) -> Service
    where
        M: Method<Args = Q, Reply = ShardReply>,
        Q: rsm::Request<Machine, Reply = Result<(), Error>>,
    {
        let witness = self.clone();
        service.method::<M>(move |args| {
            witness.numbers.lock().push((M::METHOD, num(&args)));
            ShardReply { outcome: args.execute(&mut witness.machine.lock()) }
        })
    }

    fn service(&self) -> Service {
        let service = Service::new(Get::SERVICE);
        let service = self.answer::<FreezeShard, _>(service, |args| args.num);
        let service = self.answer::<InstallShard, _>(service, |args| args.num);
        let service = self.answer::<DeleteShard, _>(service, |args| args.num);
        let copies = self.clone();
        service.method::<Get>(|_| GetReply { outcome: Err(Error::WrongGroup) }).method::<CopyShard>(
            move |args| {
                copies.numbers.lock().push((CopyShard::METHOD, args.num));
                let chunk = copies.machine.lock().chunk(&args);
                CopyReply { outcome: chunk.ok_or(Error::WrongLeader) }
            },
        )
    }
}

/// Each request of a controller has the number of the change to which it belongs. A group rejects
/// late requests by this number, so a wrong one does harm only much later.
#[test]
fn requests_have_the_number_of_their_change_5c() {
    lab_test!(|| {
        let s = Sharded::bare("Test (5C): numbers of requests ...", true);
        let numbers = Arc::<labrt::Mutex<Vec<_>>>::default();
        for gid in 1..=3 {
            let group = Witness { numbers: Arc::clone(&numbers), ..Witness::default() };
            let start = move |_| vec![hosted([group.service()], || {})];
            s.kv.cluster().make_group_start(gid, 1, start);
        }
        let joins = |config: &mut ShardConfig, gid| {
            let names = vec![ServerName::new(gid, 0).to_string()];
            config.join_balance(BTreeMap::from([(Gid::new(gid), names)]))
        };
        let mut config = ShardConfig::new();
        joins(&mut config, 1).unwrap();
        s.sck.init_config(&config).unwrap();
        for (gid, comes) in [(2, true), (3, true), (1, false), (1, true), (2, false)] {
            numbers.lock().clear();
            let changed = if comes {
                joins(&mut config, gid)
            } else {
                config.leave_balance(&[Gid::new(gid)])
            };
            changed.unwrap();
            assert_eq!(s.sck.change_config_to(&config), Ok(Change::Done));
            for &(method, num) in &*numbers.lock() {
                let now = config.num();
                assert_eq!(num, now, "{method} has the number of another configuration than {now}");
            }
        }
        s.finish();
    });
}

/// Restoring a snapshot must not change any answer of a group, including those to late requests of
/// controllers.
#[test]
fn a_snapshot_has_all_answers_5c() {
    lab_test!(|| {
        let restart = |machine: &Machine| {
            let mut restarted = Machine::new();
            restarted.restore(&machine.snapshot()).expect("its own snapshot");
            restarted
        };
        let (key, shard) = ("k".to_owned(), ShardId::of_key("k"));
        let requests = (0..400).map(|at| {
            let num = ConfigNum::new(at / 40 + labrt::random_range(0..3));
            let version = Version::new(labrt::random_range(0..3));
            match labrt::random_range(0..8) {
                0 => Request::Freeze(FreezeArgs { shard, num }),
                1 => Request::Thaw(ThawArgs { shard, num }),
                2 | 3 => Request::Install(InstallArgs { shard, chunk: Chunk::empty(), num }),
                4 => Request::Delete(DeleteArgs { shard, num }),
                _ => Request::Put(PutArgs { key: key.clone(), value: at.to_string(), version }),
            }
        });
        let execute =
            |machine: &mut Machine, request| (machine.do_op(request), machine.data_bytes());
        check_snapshots(Machine::new(), restart, execute, requests);
    });
}

/// A controller that gets no reply repeats its request. The copy must get the same answer and
/// change nothing, also in the middle of a shard with several chunks.
#[test]
fn a_repeated_request_gets_the_same_answer_5c() {
    lab_test!(|| {
        let (mut machine, shard) = (Machine::new(), ShardId::of_key("k"));
        for at in 0..400 {
            let num = ConfigNum::new(1 + at / 40);
            let (number, is_last) = (labrt::random_range(0..3), labrt::random_bool(0.2));
            let chunk = Chunk { number, is_last, ..Chunk::empty() };
            let request = match labrt::random_range(0..8) {
                0 => Request::Freeze(FreezeArgs { shard, num }),
                1 => Request::Delete(DeleteArgs { shard, num }),
                _ => Request::Install(InstallArgs { shard, chunk, num }),
            };
            let [first, copy] =
                [(); 2].map(|()| (machine.do_op(request.clone()), machine.snapshot()));
            assert!(
                first == copy,
                "a repeated request gets {:?}, not {:?}, or changes the state: {request:?}",
                copy.0,
                first.0
            );
        }
    });
}

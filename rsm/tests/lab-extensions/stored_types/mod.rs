//! A server neither starts with types that it cannot read back, nor gives up its log for them.
//!
//! Some serde attributes make a type *flawed*: labgob cannot decode what it has encoded. A new
//! group refuses such a type. If the flaw shows only later, or the group has data already, the
//! server skips its snapshots and keeps its log. That fails a simulation, unless it calls
//! [`allow_skipped_snapshots`].
//!
//! Most tests run a [`Shop`], which stores one [`Item`] for each request. Each type of item has a
//! different flaw: [`Status`] is misread, [`Any`] cannot be encoded, [`Late`] fails only from the
//! request [`FIRST_LATE`] on, and [`Order`] hides its flaw from the check at the start.

mod chain;
mod index;
mod items;

use std::assert_matches;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use labgob_json::Json;
use labrt::{Persister, sim};
use rsm::exactly_once::{CallError, Clerk, ExactlyOnce, Numbered, Service};
use rsm::internal::{Answer, Open, allow_skipped_snapshots};
use rsm::sessions::{Client, Stamp};
use rsm::{Error, Options, RestoreError, Rsm, Snapshot, StateMachine, SubmitError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, hosted};

use crate::early_builds::{Name, single_entry};
use crate::machines::tickets::{Request, Tickets};
use crate::seeds::for_seeds;
use crate::support::{new_client_ends, new_disk};
use chain::{TOO_DEEP, first, grown};
use items::{Any, FIRST_LATE, Item, Late, Order, Sound, Status};

/// The size of the Raft state at which a snapshot is due, in bytes.
const MAX_RAFT_STATE: usize = 1000;

/// Enough requests to make a snapshot due, because each takes more than 10 bytes.
const FULL_LOG: u64 = 100;

/// More requests than any test sends, so that no session expires.
const SESSION_WINDOW: u64 = 1000;

/// What a server encodes its snapshots from.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Source {
    Machine,
    /// A copy, in the background.
    Copy,
}

/// Whether a server takes snapshots. Without them, it never stores its state.
#[derive(Clone, Copy)]
enum Snapshots {
    On,
    Off,
}

// ---- Machines and servers ----

/// A machine that appends an item for each request.
#[derive(Clone, Serialize, Deserialize)]
struct Shop<T> {
    source: Source,
    items: Vec<T>,
}

impl<T: Item> StateMachine for Shop<T> {
    type Request = u64;
    /// The number of intact items, provided that the requests were numbered from 0.
    type Reply = usize;

    fn do_op(&mut self, number: u64) -> usize {
        self.items.push(T::new(number));
        (0..).zip(&self.items).filter(|(number, item)| **item == T::new(*number)).count()
    }

    fn copy_to_save(&self) -> Option<Self> {
        (self.source == Source::Copy).then(|| self.clone())
    }
}

impl<T: Item> Service for Shop<T> {
    const NAME: &'static str = "Shop";
}

fn empty_shop<T>() -> Shop<T> {
    Shop { source: Source::Machine, items: Vec::new() }
}

/// Returns its request.
#[derive(Serialize, Deserialize)]
struct Echo<T>(Option<T>);

impl<T: Serialize + DeserializeOwned + Send + 'static> StateMachine for Echo<T> {
    type Request = T;
    type Reply = T;

    fn do_op(&mut self, request: T) -> T {
        request
    }
}

impl Service for Echo<Any> {
    const NAME: &'static str = "Echo";
}

/// Starts a group of one server, and waits until it leads.
fn start<M: StateMachine>(
    disk: &Persister,
    snapshots: Snapshots,
    machine: M,
) -> Result<Rsm<M>, Error> {
    let peers = vec![labrpc::Network::new().make_end("me").unwrap()];
    let persister = disk.clone();
    let max_raft_state = match snapshots {
        Snapshots::On => Some(MAX_RAFT_STATE),
        Snapshots::Off => None,
    };
    let options = Options { peers, me: 0, persister, max_raft_state, tuning: Default::default() };
    let rsm = Rsm::start(options, machine)?;
    while !rsm.raft().state().is_leader() {
        labrt::sleep(Duration::from_millis(10));
    }
    Ok(rsm)
}

/// Submits the client's next request to a machine with sessions, which must execute it.
fn call<M: Service>(
    rsm: &Rsm<ExactlyOnce<M>>,
    client: &mut Client,
    request: M::Request,
) -> M::Reply {
    rsm.submit(Numbered { id: client.next_request(), request })
        .expect("the only server leads")
        .expect("the session has not expired")
        .expect("a new request has a reply")
}

/// Starts a service from `disk`, sends the requests with these numbers, and stops it. Each reply
/// must show that all items are intact, so a further call checks what this one has stored.
fn run_service<M: Service<Request = u64, Reply = usize>>(
    disk: &Persister,
    snapshots: Snapshots,
    machine: M,
    numbers: std::ops::Range<u64>,
) {
    let rsm = start(disk, snapshots, ExactlyOnce::new(machine, SESSION_WINDOW)).unwrap();
    let mut client = Client::new();
    for request in numbers {
        let intact_items = call(&rsm, &mut client, request);
        assert_eq!(intact_items, request as usize + 1);
    }
    labrt::sleep(Duration::from_secs(1));
    rsm.kill();
}

// ---- Flaws that are refused ----

/// Whether the flaw is in a plain state, in one with sessions, or in the request, the error names
/// it, and nothing is written to the disk.
#[test]
fn a_new_group_refuses_a_flawed_state_or_request() {
    for_seeds(1, |_| {
        let disk = new_disk();
        for refusal in [
            start(&disk, Snapshots::On, empty_shop::<Status>()).map(drop),
            start(&disk, Snapshots::On, ExactlyOnce::new(empty_shop::<Status>(), 10)).map(drop),
            start(&disk, Snapshots::Off, Echo(None::<Status>)).map(drop),
        ] {
            let Err(error @ Error::Type(_)) = refusal else { panic!("{refusal:?}") };
            assert!(error.to_string().contains("`Status::Paid`"), "{error}");
        }
        assert_eq!(disk.raft_state_size(), 0);
    });
}

#[test]
fn a_build_that_cannot_read_the_log_leaves_it_to_the_one_that_can() {
    for_seeds(1, |_| {
        let disk = new_disk();
        let run_original_build = || {
            let rsm = start(&disk, Snapshots::Off, Tickets::default()).unwrap();
            labrt::sleep(Duration::from_secs(1));
            assert_eq!(rsm.submit(Request::Read), Ok(0));
            rsm.kill();
        };
        run_original_build();

        // This build has changed the type of requests to `u64`.
        let before = disk.read_raft_state();
        let refusal = start(&disk, Snapshots::Off, empty_shop::<Sound>()).unwrap_err().to_string();
        assert!(refusal.starts_with("this build cannot read a request in the log"), "{refusal}");
        assert_eq!(disk.read_raft_state(), before);

        run_original_build();
    });
}

/// Sessions wrap requests and store replies. Wherever the flawed type is, the error must name it.
#[test]
fn a_refusal_names_the_type_of_the_user_and_no_wrapper() {
    /// A machine without a state, whose requests are `Q` and whose replies are `R`.
    #[derive(Serialize, Deserialize)]
    struct Unit<Q, R>(PhantomData<(Q, R)>);

    impl<Q: Item, R: Item> StateMachine for Unit<Q, R> {
        type Request = Q;
        type Reply = R;

        fn do_op(&mut self, _: Q) -> R {
            R::new(0)
        }
    }

    impl<Q: Item, R: Item> Service for Unit<Q, R> {
        const NAME: &'static str = "Unit";
    }

    fn refusal<Q: Item, R: Item>() -> String {
        let machine = ExactlyOnce::new(Unit::<Q, R>(PhantomData), 10);
        start(&new_disk(), Snapshots::On, machine).unwrap_err().to_string()
    }

    for_seeds(1, |_| {
        let of_flawed_request = refusal::<Any, Sound>();
        let of_flawed_reply = refusal::<Sound, Any>();
        for refusal in [of_flawed_request, of_flawed_reply] {
            assert!(refusal.contains("stored: `Any` needs a self-describing"), "{refusal}");
        }
    });
}

#[test]
fn a_clerk_names_the_request_type_that_it_cannot_encode() {
    for_seeds(1, |_| {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| {
            // The server only opens sessions, because the request never leaves the clerk.
            let open = |()| Answer::Done(Stamp::ZERO);
            vec![hosted([labrpc::Service::new("Echo").method::<Open<Echo<Any>>>(open)], || ())]
        });

        let ends = new_client_ends(&cluster);
        let outcome = Clerk::<Echo<Any>>::new(ends).unwrap().call(Any::Number(1));
        let Err(CallError::Rejected(reason)) = outcome else { panic!("{outcome:?}") };
        assert!(reason.starts_with("`Any` needs"), "{reason}");
    });
}

/// The check at the start stops at the map's key, because a [`Name`] accepts none of its sample
/// values. So the flaw of `Status` must be found when the request is submitted.
#[test]
fn a_request_that_would_be_misread_is_rejected() {
    for_seeds(1, |_| {
        let rsm = start(&new_disk(), Snapshots::Off, Echo(None::<BTreeMap<Name, Status>>)).unwrap();
        let outcome = rsm.submit(single_entry(Status::Paid));
        assert_matches!(outcome, Err(SubmitError::Encode(_)));
        assert_eq!(rsm.submit(BTreeMap::new()), Ok(BTreeMap::new()));
        rsm.kill();
    });
}

// ---- Flaws that make a server skip snapshots ----

/// Real servers only log a skipped snapshot, so a user's test must fail, and name the field.
#[test]
fn a_skipped_snapshot_fails_a_simulated_test() {
    for source in [Source::Machine, Source::Copy] {
        let shop = Shop::<Order> { source, items: Vec::new() };
        let test = || run_service(&new_disk(), Snapshots::On, shop, 0..FULL_LOG);
        let failure = sim::run(sim::Config::new(1), test).result.unwrap_err().to_string();
        for part in ["a snapshot of `lab_extensions::stored_types::Shop<", "`Order.memo`"] {
            assert!(failure.contains(part), "{failure}");
        }
    }
}

/// Refusing to start would make the data inaccessible, so the server runs without snapshots.
#[test]
fn existing_data_of_a_flawed_type_opens_and_keeps_its_log() {
    fn check<T: Item>(source: Source) {
        let disk = new_disk();
        let shop = || Shop::<T> { source, items: Vec::new() };

        // The group can begin with the flawed type only because it takes no snapshots yet.
        run_service(&disk, Snapshots::Off, shop(), 0..3);
        run_service(&disk, Snapshots::On, shop(), 3..FULL_LOG);
        run_service(&disk, Snapshots::On, shop(), FULL_LOG..FULL_LOG + 1);
        assert_eq!(disk.snapshot_size(), 0);
    }
    for_seeds(1, |_| {
        allow_skipped_snapshots();
        check::<Status>(Source::Machine);
        check::<Status>(Source::Copy);
        check::<Any>(Source::Machine);
    });
}

/// A service reads back its later snapshots too, so it can still restart after a bad item.
#[test]
fn a_service_keeps_its_log_when_a_later_state_cannot_be_read_back() {
    const END: u64 = FIRST_LATE + FULL_LOG;

    for_seeds(1, |_| {
        allow_skipped_snapshots();
        let disk = new_disk();
        run_service(&disk, Snapshots::On, empty_shop::<Late>(), 0..END);
        assert!(disk.snapshot_size() > 0, "the early states are fine");
        run_service(&disk, Snapshots::On, empty_shop::<Late>(), END..END + 1);
    });
}

/// A machine without sessions gets only bad items, so its first snapshot must be skipped.
#[test]
fn any_machine_reads_back_its_first_snapshot() {
    for_seeds(1, |_| {
        allow_skipped_snapshots();
        let disk = new_disk();
        let rsm = start(&disk, Snapshots::On, empty_shop::<Late>()).unwrap();
        for number in FIRST_LATE..FIRST_LATE + FULL_LOG {
            assert!(rsm.submit(number).is_ok());
        }
        assert_eq!(disk.snapshot_size(), 0);
        rsm.kill();
    });
}

// ---- States that are nested too deeply ----

/// Each request nests a `Chain` one level deeper. A machine without sessions reads back only its
/// first snapshot, so it is the encoder that must notice the depth, as it must for a large state.
#[test]
fn a_state_that_becomes_too_deep_keeps_its_log() {
    for_seeds(1, |_| {
        allow_skipped_snapshots();
        let disk = new_disk();

        // The second round restarts the server, which must still have all links.
        for lengths in [1..TOO_DEEP, TOO_DEEP..TOO_DEEP + 1] {
            let rsm = start(&disk, Snapshots::On, first::Chain::default()).unwrap();
            for length in lengths {
                assert_eq!(rsm.submit(0), Ok(length));
            }
            assert!(disk.snapshot_size() > 0 && rsm.skipped_snapshots() > 0);
            rsm.kill();
        }
    });
}

/// An upgrade encodes the state to reset its new fields. That must work at any depth, because an
/// upgrade is how a service would repair such a state.
#[test]
fn a_state_that_is_too_deep_can_be_upgraded() {
    for_seeds(1, |_| {
        let disk = new_disk();
        run_service(&disk, Snapshots::Off, first::Chain::default(), 0..TOO_DEEP as u64);

        let rsm =
            start(&disk, Snapshots::Off, ExactlyOnce::new(grown::Chain::default(), SESSION_WINDOW))
                .unwrap();
        assert_eq!(rsm.upgrade(), Ok(()));
        let links = call(&rsm, &mut Client::new(), 0);
        assert_eq!(links, TOO_DEEP + 1);
        rsm.kill();
    });
}

// ---- Repairs ----

#[test]
fn json_stores_a_type_that_is_refused_without_it() {
    for_seeds(1, |_| {
        let disk = new_disk();
        run_service(&disk, Snapshots::On, empty_shop::<Json<Any>>(), 0..FULL_LOG);
        run_service(&disk, Snapshots::On, empty_shop::<Json<Any>>(), FULL_LOG..FULL_LOG + 1);
        assert!(disk.snapshot_size() > 0);
    });
}

/// The way out that docs/reference/stored-types.md describes: a machine with a `Snapshot` of its
/// own.
#[test]
fn a_hand_written_snapshot_repairs_an_existing_group() {
    struct Repaired(Shop<Any>);

    impl Snapshot for Repaired {
        fn snapshot(&self) -> Vec<u8> {
            Json(self.0.clone()).snapshot()
        }

        fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
            self.0 = labgob::decode::<Json<_>>(snapshot)?.0;
            Ok(())
        }
    }

    impl StateMachine for Repaired {
        type Request = u64;
        type Reply = usize;

        fn do_op(&mut self, number: u64) -> usize {
            self.0.do_op(number)
        }
    }

    impl Service for Repaired {
        const NAME: &'static str = "Shop";
    }

    for_seeds(1, |_| {
        let disk = new_disk();
        run_service(&disk, Snapshots::Off, empty_shop::<Any>(), 0..10);
        run_service(&disk, Snapshots::On, Repaired(empty_shop()), 10..FULL_LOG);
        assert!(disk.snapshot_size() > 0);
        run_service(&disk, Snapshots::On, Repaired(empty_shop()), FULL_LOG..FULL_LOG + 1);
    });
}

// ---- Restarts without sessions ----

/// Only sessions can make a copy of the last request serve as the first entry of a term.
#[test]
fn the_first_entry_of_a_term_repeats_no_request_of_a_plain_machine() {
    for_seeds(1, |_| {
        let disk = new_disk();
        let rsm = start(&disk, Snapshots::Off, empty_shop::<Sound>()).unwrap();
        assert_eq!(rsm.submit(0), Ok(1));
        rsm.kill();
        let rsm = start(&disk, Snapshots::Off, empty_shop::<Sound>()).unwrap();

        rsm.write_first_entry_of_term();
        assert_eq!(rsm.submit(1), Ok(2), "no request is executed twice");
        rsm.kill();
    });
}

//! The stored form of receipts and checkpoints, what an outline shows, and which receipts count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use labgob_json::Json;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::build::BuildId;
use super::checkpoint::Checkpoint;
use super::ledger::{Ledger, MAX_REPLIES};
use super::outline::{Outline, hash_bytes, mix};
use super::receipt::{Receipt, ReplyType, ReplyView};
use crate::StateMachine;
use crate::entry::{Entry, NO_OP, Operation};

const BUILD: BuildId = BuildId(7);
const OTHER_BUILD: BuildId = BuildId(8);

fn outline(value: impl Serialize) -> Outline {
    Outline::of(&value, ReplyView).unwrap()
}

/// The receipt for one reply to entry 1.
fn receipt_for<R: super::Saved + 'static>(reply: R) -> Receipt {
    receipt_of_build(BUILD, reply)
}

fn receipt_of_build<R: super::Saved + 'static>(build: BuildId, reply: R) -> Receipt {
    let mut ledger = Ledger::new(build, ReplyType::of::<R>());
    ledger.record(1, outline(reply));
    ledger.issue_receipt().unwrap()
}

/// A ledger with these replies, each after the index of its entry.
fn ledger_of(replies: &[(u64, u64)]) -> Ledger {
    let mut ledger = Ledger::new(BUILD, ReplyType::of::<u64>());
    for (index, reply) in replies {
        ledger.record(*index, outline(reply));
    }
    ledger
}

#[derive(Serialize, Deserialize)]
struct Unit;

#[derive(Serialize, Deserialize)]
struct Wrapper(u8);

#[derive(Serialize, Deserialize)]
struct Pair(i8, i16);

#[derive(Serialize, Deserialize)]
struct Named {
    text: String,
}

#[derive(Serialize, Deserialize)]
enum Variant {
    Unit,
    Newtype(u16),
    Tuple(i32, i64),
    Named { number: u32 },
}

fn every_kind_of_value() -> impl State {
    let numbers = (true, 'é', u64::MAX, u128::MAX - 1, -2_i128, 0.5_f32, 0.1_f64);
    let texts = ["", "8 bytes.", "more than eight bytes", "{}"].map(str::to_owned);
    let structs = ((), Unit, Wrapper(1), Pair(-1, -2), Named { text: "x".to_owned() });
    let variants =
        (Variant::Unit, Variant::Newtype(1), Variant::Tuple(-3, -4), Variant::Named { number: 5 });
    let collections =
        (None::<u8>, Some(1), vec![3, 1], BTreeSet::from([1, 2]), BTreeMap::from([(1, 2), (3, 4)]));
    let bytes = raft::Command::from(b"nine bytes".to_vec());
    (numbers, texts, structs, variants, collections, bytes)
}

/// Logs keep their receipts, so a change of these numbers would raise a false alarm in every
/// service that replays one.
#[test]
fn the_outline_of_every_kind_of_reply_never_changes() {
    assert_eq!(
        outline(every_kind_of_value()),
        Outline { contents: 7_391_325_255_310_390_963, text: 33_150, fields: 2 }
    );
}

/// The command of the request `7_u64`, with the id 1.
const REQUEST: &[u8] = &[89, 57, 145, 30, 2, 1, 7];

/// The receipt for the replies `[5, 6]` to entry 300 and `[]` to entry 302.
#[rustfmt::skip]
const RECEIPT: &[u8] = &[
    2,                       // format
    44, 1, 0, 0, 0, 0, 0, 0, // first entry
    2, 0, 0, 0,              // distance to the last
    2, 0, 0, 0,              // replies
    121, 111, 237, 29,       // contents
    0, 0, 0, 0,              // text
    0, 0, 0, 0,              // fields
    7, 0, 0, 0,              // build
    131, 43, 151, 168,       // type
];

fn pinned_receipt() -> Receipt {
    let mut ledger = Ledger::new(BUILD, ReplyType::of::<Vec<u64>>());
    ledger.record(300, outline(vec![5_u64, 6]));
    ledger.record(302, outline(Vec::<u64>::new()));
    ledger.issue_receipt().unwrap()
}

#[test]
fn the_bytes_of_a_receipt_never_change() {
    let mut command = REQUEST.to_vec();
    pinned_receipt().append_to(&mut command);
    assert_eq!(command, [REQUEST, RECEIPT].concat());

    assert_eq!(Receipt::find_in(Entry::Request(&command)), Some(pinned_receipt()));
    assert_eq!(RECEIPT.len(), Receipt::BYTES);
}

#[test]
fn a_no_op_can_carry_a_receipt() {
    let command = [NO_OP, RECEIPT].concat();
    let entry = Entry::of::<Machine<u8, 1>>(&command);
    assert_eq!(Receipt::find_in(entry), Some(pinned_receipt()));
}

/// A later release may append something else, and must be able to rely on this.
#[test]
fn whatever_follows_a_request_does_not_keep_it_from_being_executed() {
    let later_format = [&[3], &RECEIPT[1..]].concat();
    let first_format = [&[1], &RECEIPT[1..]].concat();
    for unknown in [&[][..], &[0xff], &RECEIPT[..RECEIPT.len() - 1], &first_format, &later_format] {
        let command = [REQUEST, unknown].concat();
        assert_eq!(Operation::<u64>::decode(&command).unwrap().request, 7);
        assert_eq!(Receipt::find_in(Entry::Request(&command)), None);
    }

    let command = [REQUEST, RECEIPT, &later_format].concat();
    assert_eq!(Operation::<u64>::decode(&command).unwrap().request, 7);
    assert_eq!(Receipt::find_in(Entry::Request(&command)), Some(pinned_receipt()));
}

#[test]
fn an_outline_shows_numbers_texts_and_variants() {
    assert_ne!(outline(1), outline(2));
    assert_ne!(outline(1_u128 << 64), outline(2_u128 << 64));
    assert_ne!(outline("14"), outline("23"));
    assert_ne!(outline(None::<()>), outline(Some(())));
    assert_ne!(outline(Ok::<u8, u8>(1)), outline(Err::<u8, u8>(1)));
    assert_ne!(outline((1, 2)), outline((2, 1)));
    assert_ne!(outline(BTreeSet::from([1, 4])), outline(BTreeSet::from([2, 3])));
    assert_ne!(outline(BTreeMap::from([(1, 2)])), outline(BTreeMap::from([(2, 1)])));
}

#[test]
fn the_outline_of_a_reply_omits_floats_json_and_all_order() {
    assert_eq!(outline(0.1), outline(f64::NAN));
    assert_eq!(outline(r#"{"a":0.1}"#), outline(r#"{"a":0.2}"#));
    assert_eq!(outline("[0.1]"), outline("[0.2]"));
    assert_eq!(outline(vec![1, 2]), outline(vec![2, 1]));
    assert_eq!(outline(VecDeque::from(["a", "b"])), outline(vec!["b", "a"]));
    assert_eq!(outline("choose from: fig, plum"), outline("choose from: plum, fig"));
}

#[test]
fn a_value_that_is_too_deep_has_no_outline() {
    #[derive(Serialize)]
    struct Chain(Option<Box<Chain>>);

    let chain = (0..labgob::MAX_DEPTH).fold(Chain(None), |rest, _| Chain(Some(Box::new(rest))));
    assert_eq!(Outline::of(&chain, ReplyView), None);
}

#[test]
fn a_list_may_become_a_set_but_not_change_its_elements() {
    let receipt = receipt_for(vec![1_u64, 2]);
    assert!(!receipt.is_contradicted_by(&receipt_for(BTreeSet::from([1_u64, 2]))));
    assert!(receipt.is_contradicted_by(&receipt_for(BTreeSet::from([1_u64, 3]))));
}

#[test]
fn text_counts_only_within_one_build() {
    let error = |text: &str| Err::<u64, String>(text.to_owned());
    let receipt = receipt_for(error("old"));
    assert!(receipt.is_contradicted_by(&receipt_for(error("new"))));
    assert!(!receipt.is_contradicted_by(&receipt_of_build(OTHER_BUILD, error("new"))));
    assert!(receipt.is_contradicted_by(&receipt_of_build(OTHER_BUILD, Ok::<u64, String>(0))));
}

#[test]
fn another_number_of_fields_counts_only_if_the_type_is_the_same() {
    #[derive(Clone, PartialEq, Serialize, Deserialize)]
    struct Short {
        count: u64,
    }

    #[derive(Clone, PartialEq, Serialize, Deserialize)]
    #[serde(rename = "Short")]
    struct Grown {
        count: u64,
        sold: u64,
    }

    let receipt = receipt_for(Some(Short { count: 1 }));
    assert!(receipt.is_contradicted_by(&receipt_for(None::<Short>)));
    assert!(!receipt.is_contradicted_by(&receipt_for(Some(Grown { count: 1, sold: 5 }))));
}

#[test]
fn a_server_that_lacks_one_of_the_replies_does_not_compare() {
    let receipt = ledger_of(&[(3, 30), (4, 40), (6, 60)]).issue_receipt().unwrap();
    assert!(!ledger_of(&[(2, 0), (3, 30), (4, 40), (6, 60), (7, 0)]).settle(&receipt));
    assert!(ledger_of(&[(2, 0), (3, 30), (4, 41), (6, 60), (7, 0)]).settle(&receipt));
    assert!(!ledger_of(&[(4, 41), (6, 60)]).settle(&receipt));
}

/// A new leader may write the second one before it has met the first, and found that it is wrong.
#[test]
fn only_the_first_receipt_for_a_reply_counts() {
    let first = ledger_of(&[(1, 10)]).issue_receipt().unwrap();
    let second = ledger_of(&[(1, 11), (2, 21)]).issue_receipt().unwrap();

    let mut follower = ledger_of(&[(1, 10), (2, 20)]);
    assert!(!follower.settle(&first));
    assert!(!follower.settle(&second));
}

#[test]
fn receipts_count_in_any_order() {
    let mut leader = ledger_of(&[(1, 10)]);
    let earlier = leader.issue_receipt().unwrap();
    leader.record(2, outline(20));
    let later = leader.issue_receipt().unwrap();
    assert_eq!(leader.issue_receipt(), None);

    let mut follower = ledger_of(&[(1, 11), (2, 20)]);
    assert!(!follower.settle(&later));
    assert_eq!(follower.issue_receipt(), None, "a receipt must not span the gap");
    assert!(follower.settle(&earlier));
}

#[test]
fn a_ledger_without_receipts_keeps_only_the_latest_replies() {
    let last = MAX_REPLIES as u64 + 10;
    let mut ledger = ledger_of(&[]);
    for index in 1..=last {
        ledger.record(index, Outline::default());
    }
    let receipt = ledger.issue_receipt().unwrap();
    assert_eq!(receipt.first..=receipt.last, 11..=last);
}

/// A machine with the state `S`. Each `BUILD` is another build.
#[derive(Serialize, Deserialize)]
struct Machine<S, const BUILD: u8>(S);

impl<S: State, const BUILD: u8> StateMachine for Machine<S, BUILD> {
    type Request = ();
    type Reply = ();

    fn do_op(&mut self, (): ()) {}
}

trait State: Serialize + DeserializeOwned + Send + 'static {}

impl<S: Serialize + DeserializeOwned + Send + 'static> State for S {}

/// Whether a new build with the state `new` is refused after a build has stopped with `old`.
fn is_refused(old: impl State, new: impl State) -> bool {
    let checkpoint = Checkpoint::of(&Machine::<_, 1>(old), 1).unwrap();
    checkpoint.is_contradicted_by(&Machine::<_, 2>(new))
}

/// Data directories keep their checkpoints, so a change of these numbers or names would refuse the
/// next build of every service.
#[test]
fn the_checkpoint_of_every_kind_of_state_never_changes() {
    let stored =
        r#"{"index":300,"build":7,"hash":12025708527376977568,"fields":[177253367,921544904]}"#;
    let checkpoint: Checkpoint = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&checkpoint).unwrap(), stored);
    assert_eq!(checkpoint.index(), 300);

    // A state that lacks a listed field may have no verdict, so compare the numbers too.
    let machine = Machine::<_, 1>(every_kind_of_value());
    let own = serde_json::to_string(&Checkpoint::of(&machine, 300).unwrap()).unwrap();
    assert_eq!(own.split_once("hash").unwrap().1, stored.split_once("hash").unwrap().1);
    assert!(!checkpoint.is_contradicted_by(&machine));
}

#[test]
fn only_another_build_is_compared_with_a_checkpoint() {
    let checkpoint = Checkpoint::of(&Machine::<u8, 1>(1), 1).unwrap();
    assert!(!checkpoint.is_contradicted_by(&Machine::<u8, 1>(2)));
    assert!(checkpoint.is_contradicted_by(&Machine::<u8, 2>(2)));
    assert!(!checkpoint.is_contradicted_by(&Machine::<u8, 2>(1)));
}

#[test]
fn a_checkpoint_shows_text_floats_and_json() {
    assert!(is_refused("ab".to_owned(), "ba".to_owned()));
    assert!(is_refused(2.0, 2.001));
    assert!(is_refused(0.0, f64::NAN));
    assert!(is_refused(Json(vec![1, 4]), Json(vec![2, 3])));
}

#[test]
fn a_checkpoint_omits_order_and_what_libraries_compute_or_print_differently() {
    assert!(!is_refused(vec![1, 2], vec![2, 1]));
    assert!(!is_refused(Json(vec![1, 2]), Json(vec![2, 1])));
    assert!(!is_refused("[1e16]".to_owned(), "[1e+16]".to_owned()));
    assert!(!is_refused(0.1 + 0.2, 0.3));
    assert!(!is_refused((0.0, f64::NAN), (-0.0, -f64::NAN)));
}

/// Texts with a negated zero, each with what a snapshot may make of it.
const NEGATED_ZEROS: [(&str, &str); 4] = [
    ("-0", "0"),
    ("-0.00", "0.00"),
    ("fees: -0.0, -0.5 and -0.000 EUR", "fees: 0.0, -0.5 and 0.000 EUR"),
    (r#"{"fee":"-0.00"}"#, r#"{"fee":"0.00"}"#),
];

#[test]
fn the_sign_of_a_zero_raises_neither_alarm() {
    for (signed, unsigned) in NEGATED_ZEROS {
        assert_eq!(outline(signed), outline(unsigned));

        // The snapshot from which a replay begins may have any part of the state.
        let states = [[signed, signed], [unsigned, signed], [unsigned, unsigned]];
        let states = states.map(|state| state.map(str::to_owned));
        for old in &states {
            for new in &states {
                assert!(!is_refused(old.clone(), new.clone()), "{old:?}, and then {new:?}");
            }
        }
    }
}

#[test]
fn every_other_minus_sign_counts() {
    for (old, new) in [("-1.00", "1.00"), ("-0.01", "0.01"), ("-", ""), ("key-0", "key0")] {
        assert_ne!(outline(old), outline(new));
        let beside_zero = |text: &str| ["-0.00".to_owned(), text.to_owned()];
        assert!(is_refused(beside_zero(old), beside_zero(new)), "{old}");
    }
}

/// Release 0.3.0 has hashed every sign, and must find that hash when a server goes back to it.
#[test]
fn a_checkpoint_keeps_the_hash_with_the_signs_of_zeros() {
    let machine = Machine::<_, 1>("-0.00".to_owned());
    let mut stored = serde_json::to_value(Checkpoint::of(&machine, 1).unwrap()).unwrap();
    assert_eq!(stored["hash"], mix(0, hash_bytes(b"-0.00")));

    stored.as_object_mut().unwrap().remove("unsigned_hash").unwrap();
    let of_last_release: Checkpoint = serde_json::from_value(stored).unwrap();
    assert!(!of_last_release.is_contradicted_by(&Machine::<_, 2>(machine.0)));
}

#[derive(Serialize, Deserialize)]
struct Item {
    count: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "Item")]
struct GrownItem {
    count: u64,
    #[serde(default)]
    sold: u64,
}

#[test]
fn a_new_field_is_skipped_but_hides_no_edit() {
    let old = || vec![Item { count: 1 }];
    assert!(!is_refused(old(), vec![GrownItem { count: 1, sold: 5 }]));
    assert!(is_refused(old(), vec![GrownItem { count: 2, sold: 5 }]));
    assert!(is_refused(old(), Vec::<GrownItem>::new()));
}

#[test]
fn a_new_field_is_skipped_although_a_type_of_the_same_name_has_it() {
    #[derive(Serialize, Deserialize)]
    struct Shop<I> {
        stock: I,
        archive: GrownItem,
    }

    let archive = || GrownItem { count: 1, sold: 2 };
    let old = Shop { stock: Item { count: 1 }, archive: archive() };
    let new = Shop { stock: GrownItem { count: 1, sold: 5 }, archive: archive() };
    assert!(!is_refused(old, new));
}

/// Such a type grows without an activation, so the grown build leaves a checkpoint of its own.
#[test]
fn going_back_is_not_refused_for_a_field_that_no_fingerprint_covers() {
    #[derive(Serialize, Deserialize)]
    #[serde(try_from = "String")]
    struct Id(String);

    impl TryFrom<String> for Id {
        type Error = &'static str;

        fn try_from(text: String) -> Result<Id, &'static str> {
            if text == "item-1" { Ok(Id(text)) } else { Err("no id") }
        }
    }

    let id = || Id("item-1".to_owned());
    let grown = vec![(id(), GrownItem { count: 1, sold: 5 })];
    assert!(!is_refused(grown, vec![(id(), Item { count: 1 })]));
    assert!(is_refused(vec![(id(), Item { count: 1 })], vec![(id(), Item { count: 2 })]));
}

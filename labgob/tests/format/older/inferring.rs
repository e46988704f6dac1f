//! `OlderBuild` writes replies for a build of which only a request is known.

use labgob::{Error, OlderBuild, Outermost, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Defines the types of one build of a shop, with further parts at the end of each.
macro_rules! build {
    ($build:ident {
        item: [$($item:tt)*], size: [$($size:tt)*], request: [$($request:tt)*],
        outcome: [$($outcome:tt)*], problem: [$($problem:tt)*] $(,)?
    }) => {
        mod $build {
            use serde::{Deserialize, Serialize};

            #[derive(PartialEq, Debug, Serialize, Deserialize)]
            pub struct Item { pub size: Size, $($item)* }

            #[derive(PartialEq, Debug, Serialize, Deserialize)]
            pub enum Size { Small, $($size)* }

            #[derive(PartialEq, Debug, Serialize, Deserialize)]
            pub enum Request { Put(Item), Get, $($request)* }

            #[derive(PartialEq, Debug, Serialize, Deserialize)]
            pub struct Receipt { pub number: u64, #[serde(default)] pub note: String }

            #[derive(PartialEq, Debug, Serialize, Deserialize)]
            pub enum Outcome { Stored(Receipt), Found(Item), $($outcome)* }

            #[derive(PartialEq, Debug, Serialize, Deserialize)]
            pub enum Problem { #[serde(alias = "Overflow")] Full, Empty, $($problem)* }

            pub type Reply = Result<Vec<Outcome>, Problem>;
        }
    };
}

build!(old { item: [], size: [], request: [], outcome: [], problem: [] });
build!(new {
    item: [#[serde(default)] pub returned: Option<Problem>],
    size: [Large],
    request: [Count],
    outcome: [Counted(u64)],
    problem: [Closed],
});

fn old_build() -> OlderBuild {
    OlderBuild::that_wrote::<new::Request>(&encode(&old::Request::Get).unwrap()).unwrap()
}

fn convert<T: Serialize + DeserializeOwned + 'static>(value: &T) -> Result<Vec<u8>, Error> {
    old_build().convert::<T>(&encode(value).unwrap(), Outermost::MayGrow)
}

fn read_by_old_build(reply: new::Reply) -> Result<old::Reply, Error> {
    decode(&convert(&reply)?)
}

#[test]
fn only_an_older_definition_reveals_an_older_build() {
    assert!(OlderBuild::that_wrote::<new::Request>(&encode(&new::Request::Get).unwrap()).is_none());
    assert!(OlderBuild::that_wrote::<old::Request>(&encode(&new::Request::Get).unwrap()).is_none());
}

#[test]
fn old_variants_of_several_grown_enums_are_read() {
    assert_eq!(read_by_old_build(Ok(Vec::new())), Ok(Ok(Vec::new())));
    assert_eq!(read_by_old_build(Err(new::Problem::Full)), Ok(Err(old::Problem::Full)));
    assert_eq!(read_by_old_build(Err(new::Problem::Empty)), Ok(Err(old::Problem::Empty)));
}

/// The request shows that the old `Item` has no `returned`. It says nothing about a `Receipt`.
#[test]
fn only_the_fields_that_the_build_is_known_to_lack_are_dropped() {
    let item = new::Item { size: new::Size::Small, returned: Some(new::Problem::Closed) };
    let receipt = new::Receipt { number: 7, note: "paid".to_owned() };
    let reply = Ok(vec![new::Outcome::Found(item), new::Outcome::Stored(receipt)]);

    let item = old::Item { size: old::Size::Small };
    let receipt = old::Receipt { number: 7, note: "paid".to_owned() };
    let expected = Ok(vec![old::Outcome::Found(item), old::Outcome::Stored(receipt)]);
    assert_eq!(read_by_old_build(reply), Ok(expected));
}

#[test]
fn a_new_variant_is_never_misread() {
    let item = new::Item { size: new::Size::Large, returned: None };
    let error = read_by_old_build(Ok(vec![new::Outcome::Found(item)])).unwrap_err();
    assert_eq!(error.to_string(), "`Large` of Size does not exist in the older definition");

    for reply in [Ok(vec![new::Outcome::Counted(1)]), Err(new::Problem::Closed)] {
        std::assert_matches!(read_by_old_build(reply), Err(Error::WrongType { .. }));
    }
}

/// No search finds the version in which all these enums are cut down to their first variants.
#[test]
fn a_large_type_is_cut_only_where_its_reader_can_follow() {
    macro_rules! large_build {
        ($build:ident [$($inner:ident)*] $($further:ident)*) => {
            mod $build {
                use serde::{Deserialize, Serialize};

                $(
                    #[derive(PartialEq, Debug, Serialize, Deserialize)]
                    pub enum $inner { A, B, C, D, E, F, G, H }
                )*

                #[derive(PartialEq, Debug, Serialize, Deserialize)]
                pub enum Reply { $($inner($inner),)* Last, $($further),* }

                #[derive(PartialEq, Debug, Serialize, Deserialize)]
                pub enum Envelope { Done(Reply), Busy, Gone, Elsewhere, Rejected }
            }
        };
    }
    large_build!(before [P Q R S T U V W]);
    large_build!(after [P Q R S T U V W] New Newer Newest Latest);

    let read = |value: after::Envelope| {
        let bytes = encode(&value).unwrap();
        let converted = old_build().convert::<after::Envelope>(&bytes, Outermost::NeverGrows);
        decode::<before::Envelope>(&converted.unwrap())
    };
    let last = before::Envelope::Done(before::Reply::Last);
    assert_eq!(read(after::Envelope::Done(after::Reply::Last)), Ok(last));
    assert_eq!(read(after::Envelope::Busy), Ok(before::Envelope::Busy));
}

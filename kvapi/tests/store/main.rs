//! Tests of the parts of the key/value API that need no network.
//!
//! A Put takes effect only if it names the key's present version, which is 0 for an absent key. The
//! first tests check each case of that rule, and the last one compares the store with a simple
//! model. Those in between cover the clerk's `ErrMaybe`, the texts of errors, and versions.

use kvapi::clerk::put_outcome;
use kvapi::{Clerk, Error, Version, VersionedStore};
use labrt::Instant;
use proptest::prelude::*;

/// A store in which key `k` was written `writes` times, last with value `v<writes>`.
fn store_with(writes: u64) -> VersionedStore {
    let mut store = VersionedStore::new();
    for version in 0..writes {
        store.put("k".into(), format!("v{}", version + 1), Version::new(version)).unwrap();
    }
    store
}

#[test]
fn get_of_a_present_key_gives_value_and_version() {
    assert_eq!(store_with(3).get("k"), Ok(("v3".into(), Version::new(3))));
}

#[test]
fn get_of_an_absent_key_is_no_key() {
    assert_eq!(store_with(1).get("other"), Err(Error::NoKey));
}

#[test]
fn put_with_version_zero_creates_version_one() {
    let mut store = VersionedStore::new();
    assert_eq!(store.put("k".into(), "v".into(), Version::ZERO), Ok(()));
    assert_eq!(store.get("k"), Ok(("v".into(), Version::new(1))));
}

#[test]
fn put_with_another_version_does_not_create() {
    for version in [1, 2, u64::MAX] {
        let mut store = VersionedStore::new();
        let outcome = store.put("k".into(), "v".into(), Version::new(version));
        assert_eq!(outcome, Err(Error::NoKey), "version {version}");
        assert!(store.is_empty());
    }
}

#[test]
fn put_with_the_present_version_replaces_and_counts() {
    let mut store = store_with(4);
    assert_eq!(store.put("k".into(), "new".into(), Version::new(4)), Ok(()));
    assert_eq!(store.get("k"), Ok(("new".into(), Version::new(5))));
    assert_eq!(store.len(), 1);
}

#[test]
fn put_with_another_version_than_the_present_one_changes_nothing() {
    for version in [0, 3, 5, u64::MAX] {
        let mut store = store_with(4);
        let outcome = store.put("k".into(), "new".into(), Version::new(version));
        assert_eq!(outcome, Err(Error::Version), "version {version}");
        assert_eq!(store, store_with(4));
    }
}

#[test]
fn a_second_copy_of_a_put_is_refused() {
    let mut store = store_with(2);
    assert_eq!(store.put("k".into(), "x".into(), Version::new(2)), Ok(()));
    assert_eq!(store.put("k".into(), "x".into(), Version::new(2)), Err(Error::Version));
}

#[test]
fn iteration_is_in_key_order() {
    let mut store = VersionedStore::new();
    for key in ["b", "", "ä", "a"] {
        store.put(key.into(), key.to_uppercase(), Version::ZERO).unwrap();
    }

    let entries: Vec<_> = store.iter().collect();
    let one = Version::new(1);
    assert_eq!(entries, [("", "", one), ("a", "A", one), ("b", "B", one), ("ä", "Ä", one)]);
}

#[test]
fn only_a_repeated_puts_version_error_becomes_maybe() {
    const FIRST_TRY: bool = true;
    const RETRY: bool = false;

    let answers = [Ok(())].into_iter().chain(Error::ALL.map(Err));
    for answer in answers {
        assert_eq!(put_outcome(FIRST_TRY, answer), answer);
        let expected = if answer == Err(Error::Version) { Err(Error::Maybe) } else { answer };
        assert_eq!(put_outcome(RETRY, answer), expected);
    }
}

#[test]
fn errors_have_the_courses_texts() {
    let of_course = ["ErrNoKey", "ErrVersion", "ErrMaybe", "ErrWrongLeader", "ErrWrongGroup"];
    let additional = ["ErrTooLarge", "ErrTimedOut"];
    let texts = Error::ALL.map(|error| error.to_string());
    assert_eq!(texts.to_vec(), [&of_course[..], &additional].concat());
}

#[test]
fn the_text_of_an_error_can_be_padded() {
    assert_eq!(format!("{:>10}", Error::Maybe), "  ErrMaybe");
}

#[test]
fn each_error_is_parsed_from_its_text() {
    for error in Error::ALL {
        assert_eq!(error.to_string().parse(), Ok(error));
    }
}

#[test]
fn an_unknown_text_is_refused_with_a_list_of_the_known_ones() {
    let message = "OK".parse::<Error>().unwrap_err().to_string();
    assert!(message.contains("\"OK\""), "{message}");
    assert!(message.contains("ErrWrongGroup"), "{message}");
}

#[test]
fn a_clerk_can_be_a_trait_object() {
    struct EmptyService;

    impl Clerk for EmptyService {
        fn get_until(&self, _: Instant, _key: &str) -> Result<(String, Version), Error> {
            Err(Error::NoKey)
        }

        fn put_until(&self, _: Instant, _: &str, _: &str, _: Version) -> Result<(), Error> {
            Err(Error::NoKey)
        }
    }

    let clerk: Box<dyn Clerk> = Box::new(EmptyService);
    assert_eq!(clerk.get("k"), Err(Error::NoKey));
}

#[test]
fn versions_count_up_from_zero() {
    assert_eq!(Version::default(), Version::ZERO);
    assert_eq!(Version::ZERO.next(), Version::new(1));
    assert_eq!(Version::new(u64::MAX).next().get(), u64::MAX);
    assert_eq!(Version::new(17).to_string(), "17");
}

// There are few keys and versions, so that a random Put often names the right version.
const KEYS: usize = 3;
const VERSIONS: u64 = 6;
const MAX_REQUESTS: usize = 60;

/// A random request. Keys and values are numbers, which the store gets as text.
#[derive(Clone, Debug)]
enum Request {
    Get { key: usize },
    Put { key: usize, value: u8, version: u64 },
}

fn any_requests() -> impl Strategy<Value = Vec<Request>> {
    let get = (0..KEYS).prop_map(|key| Request::Get { key });
    let put = (0..KEYS, any::<u8>(), 0..VERSIONS).prop_map(|(key, value, version)| Request::Put {
        key,
        value,
        version,
    });
    prop::collection::vec(prop_oneof![get, put], 0..MAX_REQUESTS)
}

/// The rules in another form: a key has the list of all its values, whose length is its version.
#[derive(Default)]
struct Model {
    values: [Vec<u8>; KEYS],
}

impl Model {
    fn version(&self, key: usize) -> u64 {
        self.values[key].len() as u64
    }

    fn get(&self, key: usize) -> Result<(String, Version), Error> {
        let latest = self.values[key].last().ok_or(Error::NoKey)?;
        Ok((latest.to_string(), Version::new(self.version(key))))
    }

    fn put(&mut self, key: usize, value: u8, version: u64) -> Result<(), Error> {
        if version == self.version(key) {
            self.values[key].push(value);
            Ok(())
        } else if self.values[key].is_empty() {
            Err(Error::NoKey)
        } else {
            Err(Error::Version)
        }
    }

    fn key_count(&self) -> usize {
        self.values.iter().filter(|values| !values.is_empty()).count()
    }
}

proptest! {
    #[test]
    fn the_store_follows_the_model(requests in any_requests()) {
        let mut store = VersionedStore::new();
        let mut model = Model::default();
        for request in requests {
            match request {
                Request::Get { key } => {
                    prop_assert_eq!(store.get(&key.to_string()), model.get(key));
                }
                Request::Put { key, value, version } => {
                    let put = store.put(key.to_string(), value.to_string(), Version::new(version));
                    prop_assert_eq!(put, model.put(key, value, version));
                }
            }
        }
        prop_assert_eq!(store.len(), model.key_count());

        // Whatever state the requests have led to, it survives a snapshot.
        let snapshot = serde_json::to_vec(&store).unwrap();
        prop_assert_eq!(serde_json::from_slice::<VersionedStore>(&snapshot).unwrap(), store);
    }
}

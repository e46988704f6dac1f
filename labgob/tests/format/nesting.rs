//! All types have the same depth limit. A deeper value is an error, never a stack overflow.
//!
//! Every struct, enum, tuple, collection and `Some` counts as one level. The tests run on threads
//! with small stacks, so a codec that needs too much stack aborts the test program.

use labgob::{Error, Fingerprint, LIMIT, MAX_DEPTH, NewFields, decode, encode, encode_as};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::frames::{FINGERPRINT_BYTES, wide_number};

/// A quarter of a simulated task's stack. The rest is left to the caller.
pub(crate) const SMALL_STACK_BYTES: usize = 256 << 10;

/// Enough stack for the test itself to build and drop any of its values.
const LARGE_STACK_BYTES: usize = 64 << 20;

const TOO_DEEP: Error = Error::TooDeep { limit: MAX_DEPTH };

/// Runs `body` on a thread whose stack has this size.
pub(crate) fn run_with_stack<R: Send + 'static>(
    bytes: usize,
    body: impl FnOnce() -> R + Send + 'static,
) -> R {
    std::thread::Builder::new().stack_size(bytes).spawn(body).unwrap().join().unwrap()
}

/// A linked list. It has one level for each element, and one for its end.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum List {
    End,
    Cons(u8, Box<List>),
}

impl List {
    fn with_length(length: usize) -> List {
        (0..length).fold(List::End, |list, _| List::Cons(1, Box::new(list)))
    }

    /// Detaches and returns everything after the first element, unless that is only the end.
    fn take_tail(&mut self) -> Option<List> {
        match self {
            List::Cons(_, tail) if matches!(**tail, List::Cons(..)) => {
                Some(std::mem::replace(&mut **tail, List::End))
            }
            _ => None,
        }
    }
}

/// Dropping must not recurse either; otherwise the test itself would overflow the stack.
impl Drop for List {
    fn drop(&mut self) {
        let mut tail = self.take_tail();
        while let Some(mut list) = tail {
            tail = list.take_tail();
        }
    }
}

/// Encodes a list by hand, because the encoder refuses one that is too deep.
fn list_bytes(length: usize) -> Vec<u8> {
    let cons_with_element = [1, 1];
    let end = 0;
    let mut body = cons_with_element.repeat(length);
    body.push(end);

    let fingerprint = &encode(&List::End).unwrap()[..FINGERPRINT_BYTES];
    [fingerprint, &wide_number(body.len() as u64), &body].concat()
}

/// Each generation adds two levels through `children`, and three through `extra`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct Tree {
    name: String,
    children: Vec<Tree>,
    extra: Option<(u8, Box<Tree>)>,
}

impl Tree {
    /// Puts this tree inside a new one, alternating between the two fields by `generation`.
    fn wrap(self, generation: usize) -> Tree {
        if generation.is_multiple_of(2) {
            Tree { children: vec![self], ..Tree::default() }
        } else {
            Tree { extra: Some((1, Box::new(self))), ..Tree::default() }
        }
    }
}

#[test]
fn the_deepest_value_is_accepted_and_the_next_is_not() {
    run_with_stack(SMALL_STACK_BYTES, || {
        let deepest = List::with_length(MAX_DEPTH - 1);
        let bytes = encode(&deepest).unwrap();
        assert_eq!(decode(&bytes), Ok(deepest));

        assert_eq!(encode(&List::with_length(MAX_DEPTH)), Err(TOO_DEEP));
        assert_eq!(decode::<List>(&list_bytes(MAX_DEPTH)), Err(TOO_DEEP));
        assert!(decode::<List>(&list_bytes(MAX_DEPTH - 1)).is_ok());
    });
}

#[test]
fn a_million_levels_are_an_error() {
    run_with_stack(SMALL_STACK_BYTES, || {
        assert_eq!(encode(&List::with_length(1_000_000)), Err(TOO_DEEP));
        assert_eq!(decode::<List>(&list_bytes(1_000_000)), Err(TOO_DEEP));
    });
}

#[test]
fn deep_trees_fit_the_stack() {
    run_with_stack(SMALL_STACK_BYTES, || {
        let mut tree = Tree::default();
        let mut generation = 0;
        while let Ok(bytes) = encode(&tree) {
            assert_eq!(decode(&bytes).as_ref(), Ok(&tree));
            assert!(generation < MAX_DEPTH, "a tree of {generation} generations was encoded");
            tree = tree.wrap(generation);
            generation += 1;
        }

        // At two and a half levels per generation, the limit is reached after about 50.
        assert_eq!(encode(&tree), Err(TOO_DEEP));
        assert!(generation > 45, "generation {generation}");
    });
}

/// Wraps `leaf` until the encoder refuses the value, and checks that the last accepted one can be
/// decoded on a small stack. Returns how many values were accepted.
fn count_encodable_nestings<T>(leaf: fn() -> T, wrap: fn(T) -> T) -> usize
where
    T: Serialize + DeserializeOwned + 'static,
{
    run_with_stack(LARGE_STACK_BYTES, move || {
        let mut value = leaf();
        let mut deepest_bytes = Vec::new();
        let mut accepted = 0;
        while let Ok(bytes) = encode(&value) {
            deepest_bytes = bytes;
            accepted += 1;
            value = wrap(value);
        }

        run_with_stack(SMALL_STACK_BYTES, move || assert!(decode::<T>(&deepest_bytes).is_ok()));
        accepted
    })
}

/// Checks the depth limit of a recursive struct and enum that carry the padding `P` at each level.
/// The innermost padding uses up `padding_levels` with its arrays, but its size must not matter.
fn check_depth_with_padding<P>(padding_levels: usize)
where
    P: Default + Serialize + DeserializeOwned + 'static,
{
    #[derive(Serialize, Deserialize)]
    struct Padded<P> {
        padding: P,
        next: Option<Box<Padded<P>>>,
    }
    #[derive(Serialize, Deserialize)]
    enum Either<P> {
        Leaf(P),
        Node(Box<Either<P>>, P),
    }
    let available_levels = MAX_DEPTH - padding_levels;

    // Each `Padded` counts twice: for the struct and for the option.
    let structs = count_encodable_nestings(
        || Padded { padding: P::default(), next: None },
        |next| Padded { padding: P::default(), next: Some(Box::new(next)) },
    );
    assert_eq!(structs, available_levels.div_ceil(2));

    let enums = count_encodable_nestings(
        || Either::Leaf(P::default()),
        |inner| Either::Node(Box::new(inner), P::default()),
    );
    assert_eq!(enums, available_levels);
}

/// The deepest value that can be encoded can also be decoded, whatever the size of one level in
/// memory.
#[test]
fn the_deepest_value_of_any_size_fits_the_stack() {
    type Kibibyte = [[u64; 16]; 8];

    // The argument is the number of nested arrays in the padding.
    check_depth_with_padding::<u8>(0);
    check_depth_with_padding::<[u64; 8]>(1);
    check_depth_with_padding::<[u64; 32]>(1);
    check_depth_with_padding::<Kibibyte>(2);
    check_depth_with_padding::<[Kibibyte; 4]>(3);
}

/// The new field makes each level about a hundred times as large in memory.
#[test]
fn a_recursive_type_that_has_grown_reads_and_writes_the_deepest_old_value() {
    let old = {
        #[derive(Serialize, Deserialize)]
        struct Page {
            previous: Option<Box<Page>>,
        }
        let wrap = |page, _| Page { previous: Some(Box::new(page)) };
        encode(&(1..MAX_DEPTH / 2).fold(Page { previous: None }, wrap)).unwrap()
    };
    #[derive(Serialize, Deserialize)]
    struct Page {
        previous: Option<Box<Page>>,
        #[serde(default)]
        notes: [String; 32],
    }

    run_with_stack(SMALL_STACK_BYTES, move || {
        let page: Page = decode(&old).unwrap();
        let page: Page = decode(&encode(&page).unwrap()).unwrap();
        let definition = Fingerprint::of_value(&old).unwrap();
        assert_eq!(encode_as(&page, definition, NewFields::Refuse, LIMIT), Ok(old));
    });
}

#[test]
fn a_raised_limit_brings_its_own_stack_and_ends_with_the_call() {
    run_with_stack(SMALL_STACK_BYTES, || {
        let list = List::with_length(5_000);
        let bytes = labgob::with_max_depth(8_192, || {
            let bytes = encode(&list).unwrap();
            assert!(decode::<List>(&bytes).is_ok());
            bytes
        });
        assert_eq!(decode::<List>(&bytes), Err(TOO_DEEP));
    });
}

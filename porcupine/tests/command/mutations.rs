//! Random damage to valid files. Every reader must finish without a panic.
//!
//! `PORCUPINE_CASES` sets the number of files: a tenth of it for each reader.

use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::everything::READERS;
use crate::support::{case_count, gzipped, zstd_compressed};

/// A valid text for each format, with all features of the format.
const SAMPLES: [&str; 6] = [
    // JSON lines of a store.
    r##"{"client":1,"op":"put","key":"k","value":"x","version":0,"err":"OK","call":0,"return":10}
{"client":2,"op":"get","key":"k","out_value":"x","out_version":1,"err":"OK","call":5,"return":15,"meta":{"a":[1]}}
{"client":3,"op":"append","key":"k","value":"é\u0041","call":20,"return":null}
"##,
    // JSON lines with nested values.
    r##"{"client":5,"op":"cas","key":"a","value":[1,2],"err":"Differs","call":10,"return":20}
{"client":6,"op":"txn","value":[["r","x",null],["append","y",[1,{"z":-7}]]],"out_value":[["r","x",[1]],["append","y",2]],"call":1,"return":9}
{"client":7,"op":"transfer","value":{"from":0,"to":1,"amount":3},"err":"Info","call":11,"return":12}
"##,
    // history.edn
    "; comment\n\
     [{:process 0, :type :invoke, :f :write, :value [:x #{1 \"a\"}], :time 10}\n \
     #jepsen.history.Op{:process 1, :type :invoke, :f :txn, :value [[:r 1 nil] [:append 2 -3]], :key \"k\"}\n \
     {:process :nemesis, :type :info, :f :kill, :value {:a 1.5e3}}\n \
     {:process 0, :type :ok, :f :write, :value [:x 1], :time 30}\n \
     {:process 1, :type :info, :f :txn, :error \\newline}]\n",
    // history.txt
    "0\t:invoke\t:cas\t[nil 1]\n\
     :nemesis\t:info\t:stop\tnil\n\
     0\t:ok\t:cas\t[nil 1]\n\
     1 :invoke :read nil\n\
     1 :fail :read :timed-out\n",
    // jepsen.log
    "INFO  jepsen.util - 0\t:invoke\t:acquire\tnil\n\
     2023-04-05 12:00:01,123{GMT}\tINFO\t[w 0] jepsen.util: 0\t:info\t:acquire\t:timeout\n\
     INFO other\n",
    // Annotations.
    r##"{"tag":"faults","start":1200,"end":5300,"text":"S1 is cut off","kind":"fault","span":true}
{"tag":"checks","start":12,"text":"one leader","details":"S2","color":"teal"}
"##,
];

/// Pieces of syntax and extreme numbers, which are more likely to upset a parser than random bytes.
#[rustfmt::skip]
const TOKENS: [&str; 24] = [
    "[", "]", "{", "}", "(", ")", "\"", "\\", "#", ":", ";", "nil", "null", "-", "\n", "\u{feff}",
    "99999999999999999999", "-9223372036854775808", "#_", "#{", "^", "1e999", ":ok", ":invoke",
];

/// The maximum number of bytes that one mutation removes, duplicates or replaces.
const MAX_RANGE_LEN: usize = 40;
/// The maximum number of bytes that one mutation takes from another sample.
const MAX_SPLICE_LEN: usize = 60;
/// A token is sometimes repeated this often, to provoke deep recursion.
const MANY_REPETITIONS: usize = 5_000;

#[test]
fn damaged_files_are_errors_at_most() {
    let mut samples: Vec<Vec<u8>> = SAMPLES.iter().map(|text| text.as_bytes().to_vec()).collect();
    for text in SAMPLES {
        samples.extend([zstd_compressed(text), gzipped(text)]);
    }

    for (seed, (name, read)) in READERS.iter().enumerate() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed as u64);
        for sample in &samples {
            read(sample);
        }
        for case in 0..case_count() / 10 {
            let bytes = damaged(&samples, &mut rng);
            let result = std::panic::catch_unwind(|| read(&bytes));
            let text = String::from_utf8_lossy(&bytes);
            assert!(result.is_ok(), "{name}, case {case}: {text:?}");
        }
    }
}

/// A random sample after one to five mutations.
fn damaged(samples: &[Vec<u8>], rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    let mut bytes = samples[rng.random_range(0..samples.len())].clone();
    for _ in 0..rng.random_range(1..6) {
        mutate(&mut bytes, samples, rng);
    }
    bytes
}

/// Applies one random mutation to a random range of the bytes.
fn mutate(bytes: &mut Vec<u8>, samples: &[Vec<u8>], rng: &mut Xoshiro256PlusPlus) {
    let length = bytes.len();
    let start = rng.random_range(0..=length);
    let end = rng.random_range(start..=length.min(start + MAX_RANGE_LEN));

    match rng.random_range(0..7) {
        // Remove the range.
        0 => drop(bytes.drain(start..end)),
        // Duplicate it somewhere.
        1 => {
            let piece = bytes[start..end].to_vec();
            let to = rng.random_range(0..=length);
            bytes.splice(to..to, piece);
        }
        // Change one bit, or one byte.
        2 if start < length => bytes[start] ^= 1 << rng.random_range(0..8),
        3 if start < length => bytes[start] = rng.random(),
        // Replace the range with a token.
        4 => {
            let token = TOKENS[rng.random_range(0..TOKENS.len())];
            let times = if rng.random_range(0..50) == 0 { MANY_REPETITIONS } else { 1 };
            bytes.splice(start..end, token.repeat(times).into_bytes());
        }
        // Insert a piece of another sample.
        5 => {
            let other = &samples[rng.random_range(0..samples.len())];
            let from = rng.random_range(0..other.len());
            let piece = &other[from..other.len().min(from + MAX_SPLICE_LEN)];
            bytes.splice(start..start, piece.iter().copied());
        }
        // Cut off the rest of the file.
        _ => bytes.truncate(end),
    }
}

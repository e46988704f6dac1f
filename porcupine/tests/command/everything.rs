//! Feeds arbitrary bytes to each file reader. It may report errors, but must not panic or hang.
//!
//! The fuzz targets in `.fuzz/` include this file.

use std::io::Read;

use porcupine::formats::{
    Error, Format, Notes, Readable, Records, Rules, Value, annotations, history, keyed_history,
    keys_are_inside, one_list_each, unpack,
};
use porcupine::models::{
    AppendKv, Bank, Counter, Lease, ListAppend, Lock, MultiRegister, Mutex, PriorityQueue, Queue,
    ReentrantLock, Register, Set, VersionedKv,
};
use porcupine::workloads::{KeyValue, LeaseWithGaps};

/// The maximum number of decompressed bytes that are read.
const MAX_UNPACKED_BYTES: u64 = 1 << 20;

/// Reads bytes and discards the result.
pub(crate) type Reader = fn(&[u8]);

/// The readers, by name.
pub(crate) const READERS: [(&str, Reader); 9] = [
    ("versioned", |bytes| read_json_lines(bytes, &VersionedKv)),
    ("append", |bytes| read_json_lines(bytes, &AppendKv::new())),
    ("jsonl", |bytes| read_history(bytes, Format::JsonLines)),
    ("edn", |bytes| read_history(bytes, Format::Edn)),
    ("txt", |bytes| read_history(bytes, Format::Txt)),
    ("log", |bytes| read_history(bytes, Format::Log)),
    ("annotations", |bytes| discard(annotations(bytes))),
    ("value", read_edn_value),
    ("unpack", read_compressed),
];

/// Discards a result. An error is formatted first, because that must not panic either.
fn discard<T>(result: Result<T, Error>) {
    if let Err(error) = result {
        drop(error.to_string());
    }
}

/// Parses a value, and then its printed form.
fn read_edn_value(bytes: &[u8]) {
    if let Ok(value) = Value::from_edn(&String::from_utf8_lossy(bytes)) {
        drop(Value::from_edn(&value.to_string()));
    }
}

fn read_compressed(bytes: &[u8]) {
    if let Ok(unpacked) = unpack(bytes) {
        let _ = unpacked.take(MAX_UNPACKED_BYTES).read_to_end(&mut Vec::new());
    }
}

/// Takes the bytes through all stages: detecting a format, parsing, and converting for a model.
fn read_history(bytes: &[u8], format: Format) {
    let _ = Format::detect(bytes);
    match Records::read(bytes, format) {
        Ok(records) => decode_for_every_model(&records),
        Err(error) => drop(error.to_string()),
    }
}

fn decode_for_every_model(records: &Records) {
    decode(&Register::starting_at(Value::Nil), records);
    decode(&MultiRegister::new(), records);
    decode(&Counter::new(), records);
    decode(&Set::new(), records);
    decode(&Queue::new(), records);
    decode(&PriorityQueue::new(), records);
    decode(&ListAppend::new(), records);
    decode(&Bank::new(Default::default()), records);
    decode(&Mutex::new(), records);
    decode(&Lock, records);
    decode(&ReentrantLock::new(), records);
    decode(&Lease, records);
    decode(&LeaseWithGaps::new(), records);
    decode(&KeyValue::new(), records);
    decode(&AppendKv::new(), records);
    let _ = one_list_each(records);
}

fn read_json_lines<M: Readable>(bytes: &[u8], model: &M) {
    let records = Records::read(bytes, Format::JsonLines);
    discard(records.and_then(|records| history(model, &records, &Rules::default())));
}

/// Converts the records to a model's operations, with and without keys. Both ways must agree.
fn decode<M: Readable>(model: &M, records: &Records) {
    for keys_inside in [false, true, keys_are_inside::<M>(records)] {
        // Both rules are switched together, which covers each setting with fewer conversions.
        let rules = Rules { failed_cas_differs: keys_inside, keys_inside };
        let plain = history(model, records, &rules);
        let keyed = keyed_history(model, records, &rules, &mut Notes::default());
        // Only AppendKv needs a key, and both readers find it in the same place.
        assert_eq!(plain.is_ok(), keyed.is_ok());
        if let (Ok(plain), Ok(keyed)) = (plain, keyed) {
            assert_eq!(plain.lines, keyed.lines);
            assert_eq!(plain.operations.len(), plain.lines.len());
            for operation in &plain.operations {
                let _ = model.describe_operation(&operation.input, operation.output());
            }
        }
    }
}

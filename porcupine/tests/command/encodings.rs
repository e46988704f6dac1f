//! The layers below a history: compression, text encodings, JSON layouts and the syntax of EDN,
//! the data notation in which Jepsen writes its files.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.

use std::io::Read;

use porcupine::formats::{Value, unpack};

use crate::support::{check, gzipped, porcupine, write_file, zstd_compressed};

/// A write and a read of a value that has a non-ASCII character and a closing brace.
const AWKWARD_VALUE: &str = r#"{"client":1,"op":"write","value":"é}","call":0,"return":10}
{"client":2,"op":"read","out_value":"é}","call":20,"return":30}
"#;

// ---- bytes ----

fn long_text() -> String {
    "a history\n".repeat(10_000)
}

fn unpacked(bytes: &[u8]) -> std::io::Result<String> {
    let mut text = String::new();
    unpack(bytes)?.read_to_string(&mut text).map(|_| text)
}

#[test]
fn compressed_input_is_unpacked() {
    let text = long_text();
    let gzip = gzipped(&text);
    let zstd = zstd_compressed(&text);
    let padded = [&gzip[..], &[0; 700]].concat();
    for bytes in [text.clone().into_bytes(), gzip, zstd, padded] {
        assert!(unpacked(&bytes).unwrap() == text);
    }
}

/// This happens if several programs write to one file.
#[test]
fn compressed_pieces_are_concatenated() {
    let text = long_text();
    let gzip = gzipped(&text);
    let zstd = zstd_compressed(&text);

    // A skippable frame of zstd has a magic number and a length of four bytes each, and then its
    // content.
    let skippable = [0x5a, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 9, 9];
    let pieces = [&skippable[..], &zstd, &skippable, &zstd, &gzip].concat();
    assert!(unpacked(&pieces).unwrap() == text.repeat(3));
}

#[test]
fn compressed_input_that_is_cut_off_or_has_trailing_bytes_is_an_error() {
    let text = long_text();
    let gzip = gzipped(&text);
    let zstd = zstd_compressed(&text);

    assert!(unpacked(&zstd[..zstd.len() / 2]).is_err());
    assert!(unpacked(&gzip[..gzip.len() / 2]).is_err());
    assert!(unpacked(&[&gzip[..], b"more"].concat()).is_err());
}

#[test]
fn compressed_input_that_is_cut_off_anywhere_is_refused_with_a_sentence() {
    let gzip = gzipped(AWKWARD_VALUE);
    let zstd = zstd_compressed(AWKWARD_VALUE);
    let skippable = [0x5a, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 9, 9];
    for (format, bytes) in [("gzip", &gzip[..]), ("zstd", &zstd), ("zstd", &skippable)] {
        let expected =
            format!("its {format} data is cut off or damaged; copy or compress it again");
        // Fewer bytes than a magic number are not recognised as compressed.
        for length in 4..bytes.len() {
            assert_eq!(unpacked(&bytes[..length]).unwrap_err().to_string(), expected, "{length}");
        }
    }

    // Here the cut is within the magic number of a second piece.
    let error = unpacked(&[&gzip[..], &zstd[..2]].concat()).unwrap_err();
    assert_eq!(error.to_string(), "its compressed data is cut off, or is followed by other bytes");
}

/// Each header has flags and the size of the window. The first also names dictionary 7.
#[test]
fn an_intact_zstd_frame_that_cannot_be_unpacked_is_not_called_damaged() {
    for (header, need) in [(&[1, 0, 7][..], "a dictionary"), (&[0, 0xa8], "too large a window")] {
        let frame = [&[0x28, 0xb5, 0x2f, 0xfd], header, &[0x11, 0, 0, b'o', b'k']].concat();
        let error = unpacked(&frame).unwrap_err().to_string();
        assert!(error.starts_with(&format!("its zstd data needs {need};")), "{error}");
    }
}

#[test]
fn compressed_input_with_a_flipped_bit_is_an_error_or_unchanged() {
    let gzip = gzipped(AWKWARD_VALUE);
    let zstd = zstd_compressed(AWKWARD_VALUE);
    for intact in [[&gzip[..], &zstd, &gzip].concat(), [&zstd[..], &gzip, &zstd].concat()] {
        for bit in 0..8 * intact.len() {
            let mut damaged = intact.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if let Ok(text) = unpacked(&damaged) {
                assert_eq!(text, AWKWARD_VALUE.repeat(3), "bit {bit}");
            }
        }
    }
}

#[test]
fn a_zstd_frame_without_a_checksum_must_have_its_size() {
    // The header gives the size, and one uncompressed block of two bytes follows.
    let frame = |size| [0x28, 0xb5, 0x2f, 0xfd, 0x20, size, 0x11, 0, 0, b'o', b'k'];
    assert_eq!(unpacked(&frame(2)).unwrap(), "ok");
    assert!(unpacked(&frame(3)).is_err());
}

#[test]
fn gzip_may_be_padded_with_zeros() {
    let padded = [gzipped(AWKWARD_VALUE), vec![0; 512]].concat();
    porcupine(&["check", &write_file("padded.jsonl", &padded)]).passes();
}

#[test]
fn utf16_is_read_if_it_has_a_byte_order_mark_and_is_intact() {
    let check_bytes = |bytes: &[u8]| porcupine(&["check", &write_file("wide.jsonl", bytes)]);
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        let text = format!("\u{feff}{AWKWARD_VALUE}");
        let marked: Vec<u8> = text.encode_utf16().flat_map(to_bytes).collect();
        check_bytes(&marked).passes().prints("linearizable (2 operations of register");

        check_bytes(&marked[2..]).rejects("convert the file with iconv");
        let half_a_pair = to_bytes(0xd800);
        check_bytes(&[&marked[..], &half_a_pair].concat()).rejects("UTF-16, but is damaged");
    }
}

/// Old Mac programs end lines with a carriage return. If these line ends were ignored, all events
/// after the first one would be lost, and with them the violation.
#[test]
fn carriage_returns_end_lines() {
    let text = "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :read nil\n1 :ok :read 2\n";
    let log = text.lines().map(|line| format!("INFO  jepsen.util - {line}\n")).collect::<String>();
    for text in [text, &log] {
        for end in ["\r", "\r\n"] {
            check(&text.replace('\n', end)).finds_violation().prints("(2 operations of register");
        }
    }
}

// ---- JSON ----

#[test]
fn json_is_read_in_any_layout() {
    let lines = AWKWARD_VALUE;
    let objects: Vec<&str> = lines.lines().collect();
    let pretty = lines.replace("{\"", "{\n  \"").replace(",\"", ",\n  \"");
    for text in [
        lines.to_owned(),
        format!("\u{feff}{lines}"),
        format!("# made by hand\n{}\n\n// the read\n{}\n", objects[0], objects[1]),
        format!("[{}]", objects.join(",")),
        format!("[\n{}\n]\n", objects.join(",\n")),
        pretty,
    ] {
        check(&text).passes().prints("linearizable (2 operations of register");

        let bad = text.replacen("é", "e", 1);
        check(&bad).finds_violation().prints("NOT linearizable (2 operations of register");
    }

    let cut = format!("[\n{}", objects[0]);
    check(&cut).rejects("the file ends without the closing ']'");
}

#[test]
fn a_json_number_that_would_be_rounded_is_an_error() {
    let long = r#"{"client":1,"op":"write","value":42424242424242424242,"call":0,"return":1}"#;
    check(long).rejects("does not fit into 64 bits; write it as a string");
}

// ---- EDN ----

/// An event of a write, between a discarded value and a comment.
fn write_event(kind: &str, value: &str) -> String {
    format!("#_{{:a 1}} {{:process 0, :type :{kind}, :f :write, :value {value}}} ; done\n")
}

#[test]
fn edn_of_all_programs_is_read() {
    for value in [
        r#""a \"b\" \\ \t\r\n\b\f; }""#,
        "#inst \"2026-01-01\"",
        "#object[java.lang.Object 0x1f3 \"a\"]",
        "[1/2 +5 1.5e3 -2.50M \\( \\space #{} () a/b #_ 7]",
    ] {
        let text = write_event("invoke", value) + &write_event("ok", value);
        check(&text).passes().prints("linearizable (1 operations of register");
    }
}

#[test]
fn numbers_of_all_kinds_are_read() {
    let edn = |value: &str| {
        format!(
            "{{:process 0, :type :invoke, :f :write, :value 42}}
{{:process 0, :type :ok, :f :write, :value 42}}
{{:process :nemesis, :type :info, :f :check, :value nil, :offsets {{\"n1\" -0.0955M, \"n2\" ##NaN}}}}
{{:process 0, :type :invoke, :f :read, :value nil}}
{{:process 0, :type :ok, :f :read, :value {value}}}
"
        )
    };
    check(&edn("42N")).passes().prints("not used: events of the nemesis (1, first in line 3)");
    for (value, shown) in [
        ("42.0", "read: 42.0"),
        ("42.0M", "read: 42.0M"),
        ("42424242424242424242N", "read: 42424242424242424242"),
        ("##Inf", "read: Inf"),
    ] {
        check(&edn(value)).finds_violation().prints(shown);
    }
}

#[test]
fn a_unicode_escape_equals_its_character() {
    let read = "{:process 0, :type :invoke, :f :read}\n\
                {:process 0, :type :ok, :f :read, :value \"a\"}\n";
    let written = r#""\u0061""#;
    let text = write_event("invoke", written) + &write_event("ok", written) + read;
    check(&text).passes().prints("linearizable (2 operations of register");
}

#[test]
fn malformed_edn_values_are_named() {
    for (value, message) in [
        ("12x", "line 1: not a number: \"12x\""),
        ("{:a}", "line 1: the key :a has no value"),
        ("#{1 1}", "line 1: a set has the member 1 twice"),
        ("\"\\q\"", "line 1: a string has the unknown escape \\q"),
        ("1]", "line 1: unmatched ']'"),
    ] {
        check(&write_event("invoke", value)).rejects(message);
    }
}

#[test]
fn edn_is_read_and_printed_alike() {
    // The entries of a map are in the order of their keys.
    for text in ["nil", "true", "-5", "\"a\\n\"", ":k", "[1 [2 3] nil]", "#{1 2}", "{2 3, :a 1}"] {
        assert_eq!(Value::from_edn(text).unwrap().to_string(), text);
    }
    assert_eq!(Value::from_edn("(1 2)"), Value::from_edn("[1 2]"));
    assert_eq!(Value::from_edn("#a.Record{:k 1}"), Value::from_edn("{:k 1}"));
    assert_eq!(Value::from_edn("1.5").unwrap().to_string(), "1.5");
}

#[test]
fn edn_that_is_nested_too_deeply_is_an_error() {
    // The limit is 64 levels. Without it, the last value would overflow the stack.
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    assert!(Value::from_edn(&nested(60)).is_ok());
    assert!(Value::from_edn(&nested(70)).unwrap_err().contains("nested deeper"));
    assert!(Value::from_edn(&nested(200_000)).unwrap_err().contains("nested deeper"));
}

//! Redis' protocol, checked byte for byte.
//!
//! [`exchange`] sends one command and checks its answer, and [`pipeline`] does so for several that
//! are sent together. In an answer, `+` begins a status, `-` an error, and `:` a number. [`bulk`]
//! encodes a string. `server.ask` returns all that a new connection receives until it closes.

use std::collections::BTreeSet;
use std::net::TcpStream;

use kvd::front::Limits;

use super::Server;
use crate::redis::{NIL, bulk, exchange, exchange_raw, list, pipeline};

/// A missing list in version 2 of the protocol, and any missing value in version 3.
const NIL_LIST: &str = "*-1";
const NIL_V3: &str = "_";

/// The length of a key that exceeds the limit, and the error that it causes.
const LONG_KEY_BYTES: usize = 70_000;
const KEY_TOO_LONG: &str = "-ERR a key has 70000 bytes: 1 to 65536 are allowed";

const NOT_AN_INTEGER: &str = "-ERR value is not an integer or out of range";

/// A list of bulk strings. Libraries send commands in this form, which allows empty and long words.
fn strings(words: &[&str]) -> String {
    let encoded: Vec<String> = words.iter().map(|word| bulk(word)).collect();
    format!("*{}\r\n{}", words.len(), encoded.join("\r\n"))
}

/// A map of version 3, from names to values that are already encoded.
fn map(entries: &[(&str, &str)]) -> String {
    let mut lines = vec![format!("%{}", entries.len())];
    for &(name, value) in entries {
        lines.extend([bulk(name), value.to_owned()]);
    }
    lines.join("\r\n")
}

/// A set of version 3, which differs from a list only in its first byte.
fn set(elements: &[&str]) -> String {
    list(elements).replacen('*', "~", 1)
}

// ---- Single commands and pipelines ----

/// Libraries send the requests of a whole program over one connection.
#[test]
fn each_command_has_its_own_answer() {
    let server = Server::start(Limits::default());
    let long_key = "k".repeat(LONG_KEY_BYTES);
    pipeline(
        &mut server.connect(),
        &[
            ("SET good 1", "+OK"),
            (&strings(&["GET", "good"]), &bulk("1")),
            (&strings(&["GET", ""]), NIL),
            (&strings(&["GET", &long_key]), KEY_TOO_LONG),
            ("EXISTS good", ":1"),
        ],
    );
}

/// Each value has its own limit, however many are requested at once.
#[test]
fn large_values_can_be_read_together() {
    const MAX_VALUE_BYTES: usize = 1 << 20;

    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    let value = "x".repeat(MAX_VALUE_BYTES);
    exchange(stream, &strings(&["SET", "k", &value]), "+OK");
    pipeline(stream, &[("GET k", bulk(&value).as_str()); 30]);

    // The reply to a single command has at most 8 MiB. The next command is still answered.
    let get_nine_values = format!("MGET{}", " k".repeat(9));
    let error = "-ERR the reply would be too large: ask for fewer keys at once, or use SCAN";
    pipeline(stream, &[(&get_nine_values, error), ("PING", "+PONG")]);

    // A value with one more byte is refused in the same way.
    let set_long_value = strings(&["SET", "k", &"x".repeat(MAX_VALUE_BYTES + 1)]);
    let error = "-ERR a value would have 1048577 bytes, more than 1048576";
    pipeline(stream, &[(&set_long_value, error), ("PING", "+PONG")]);

    // The number of keys in a read is not limited like the steps of a write.
    let get_many_keys = format!("MGET{}\r\n", " n".repeat(1100));
    exchange_raw(stream, &get_many_keys, &format!("*1100\r\n{NIL}\r\n"));
}

/// Current clients begin with version 3, which adds maps, sets, text (`=`) and a nil of its own.
#[test]
fn version_3_has_its_own_forms() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    let greeting = map(&[
        ("server", &bulk("kvd")),
        ("version", &bulk("7.0.0")),
        ("proto", ":3"),
        ("id", ":1"),
        ("mode", &bulk("cluster")),
        ("role", &bulk("master")),
        ("modules", &list(&[])),
    ]);
    exchange(stream, "HELLO 3 AUTH default any SETNAME me", &greeting);

    exchange(stream, "INFO cluster", "=34\r\ntxt:# Cluster\r\ncluster_enabled:1\r\n");
    exchange(stream, "COMMAND INFO get none", &list(&[&description_of_get(), NIL_V3]));
    pipeline(stream, &[("GET none", NIL_V3), ("CLIENT GETNAME", &bulk("me"))]);

    let setting = map(&[("save", &bulk(""))]);
    exchange_raw(stream, "CONFIG GET save\r\nHELLO 4\r\n", &format!("{setting}\r\n-NOPROTO "));
}

/// What `COMMAND INFO` says about GET. This is Redis' answer, with fewer flags and categories.
fn description_of_get() -> String {
    let first_key = map(&[("index", ":1")]);
    let key_range = map(&[("lastkey", ":0"), ("keystep", ":1"), ("limit", ":0")]);
    let key_spec = map(&[
        ("flags", &set(&["+RO"])),
        ("begin_search", &map(&[("type", &bulk("index")), ("spec", &first_key)])),
        ("find_keys", &map(&[("type", &bulk("range")), ("spec", &key_range)])),
    ]);
    list(&[
        &bulk("get"),
        ":2",                 // number of words
        &set(&["+readonly"]), // flags
        ":1",                 // position of the first key
        ":1",                 // position of the last key
        ":1",                 // distance between keys
        &set(&["+@read"]),    // categories
        &set(&[]),            // tips
        &set(&[&key_spec]),   // where to find the keys
        &set(&[]),            // subcommands
    ])
}

/// A command that would change how a server works must not be answered as if it had taken effect.
#[test]
fn unsupported_commands_are_refused() {
    let server = Server::start(Limits::default());
    for command in [
        "CONFIG SET requirepass secret",
        "CLIENT TRACKING ON",
        "CLIENT REPLY OFF",
        "CLIENT KILL TYPE normal",
        "CLIENT PAUSE 1000",
        "CLIENT SETINFO colour red",
        "CLIENT SETNAME 'a b'",
        "SELECT 1",
        "EXPIRE k 10",
        "SET k v EX 10",
        "SUBSCRIBE c",
        "EVAL 1 0",
    ] {
        let answer = server.ask(format!("{command}\r\nQUIT\r\n"));
        assert!(answer.starts_with("-ERR ") && answer.ends_with("\r\n+OK\r\n"), "{answer}");
    }
}

#[test]
fn a_single_key_is_written_inspected_and_deleted() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();

    // A nil list in place of a command gets no answer.
    let city = bulk("New York");
    let nil_and_get = format!("{NIL_LIST}\r\nGET city");
    pipeline(stream, &[(r#"SET city "New York""#, "+OK"), (&nil_and_get, &city)]);
    pipeline(stream, &[("TYPE city", "+string"), ("TYPE none", "+none")]);
    pipeline(stream, &[("GETDEL city", &city), ("GETDEL city", NIL)]);
}

#[test]
fn several_keys_are_written_listed_and_flushed() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();

    pipeline(
        stream,
        &[
            ("MSET a 1 b 2 c 3", "+OK"),
            ("MSETNX d 4 a 5", ":0"),
            ("MGET a d", &list(&[&bulk("1"), NIL])),
        ],
    );
    exchange(stream, "KEYS [ab]", &strings(&["a", "b"]));
    exchange(stream, "SCAN 0 MATCH c* COUNT 10", &list(&[&bulk("0"), &strings(&["c"])]));
    exchange(stream, "INCRBY a +5", NOT_AN_INTEGER);
    pipeline(stream, &[("FLUSHALL", "+OK"), ("DBSIZE", ":0")]);
    exchange(stream, "INFO keyspace", &bulk("# Keyspace\r\n"));
}

#[test]
fn the_server_describes_its_commands() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    exchange(stream, "COMMAND GETKEYS mset a 1 b 2", &strings(&["a", "b"]));
    exchange(stream, "COMMAND COUNT", ":41");
}

#[test]
fn a_transaction_may_contain_unwatch_but_may_not_rename_its_client() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();

    pipeline(
        stream,
        &[
            ("MULTI", "+OK"),
            ("SET k v", "+QUEUED"),
            ("UNWATCH", "+QUEUED"),
            ("EXEC", &list(&["+OK", "+OK"])),
        ],
    );
    pipeline(
        stream,
        &[
            ("MULTI", "+OK"),
            ("CLIENT SETNAME me", "-ERR Command not allowed inside a transaction"),
            ("DISCARD", "+OK"),
            ("CLIENT GETNAME", NIL),
        ],
    );
}

#[test]
fn variants_of_set_increment_and_flush_work_as_in_redis() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();

    pipeline(stream, &[("SETNX k 1", ":1"), ("SETNX k 2", ":0"), ("GETSET k 10", &bulk("1"))]);
    pipeline(stream, &[("DECR k", ":9"), ("DECRBY k -2", ":11"), ("STRLEN k", ":2")]);
    // This amount cannot be negated.
    exchange(stream, &format!("DECRBY k {}", i64::MIN), NOT_AN_INTEGER);

    exchange(stream, "MSET a 1 b", "-ERR wrong number of arguments for 'mset' command");
    exchange(stream, "MSETNX a 1 b", "-ERR wrong number of arguments for 'msetnx' command");

    let syntax_error = "-ERR syntax error";
    pipeline(stream, &[("FLUSHDB now", syntax_error), ("FLUSHDB sync sync", syntax_error)]);
    pipeline(stream, &[("DBSIZE", ":1"), ("FLUSHDB async", "+OK"), ("DBSIZE", ":0")]);
}

// ---- Transactions ----

/// A transaction takes effect as a whole. If a command of it is refused, nothing has happened.
#[test]
fn transactions_are_atomic() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    exchange(stream, "MSET alice 100 bob 0", "+OK");

    pipeline(
        stream,
        &[
            ("MULTI", "+OK"),
            ("DECRBY alice 60", "+QUEUED"),
            ("INCRBY bob 60", "+QUEUED"),
            ("GET bob", "+QUEUED"),
            ("EXEC", &list(&[":40", ":60", &bulk("60")])),
            ("GET bob", &bulk("60")),
        ],
    );

    // An unknown command aborts the transaction before it is executed.
    let unknown = "-ERR unknown command 'INCRBYFLOAT': docs/servers/clients.md lists the commands \
                   of this server";
    pipeline(
        stream,
        &[
            ("MULTI", "+OK"),
            ("DECRBY alice 40", "+QUEUED"),
            ("INCRBYFLOAT bob 40", unknown),
            ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
            ("MGET alice bob", &strings(&["40", "60"])),
        ],
    );

    // DISCARD drops the queued commands, and ends the transaction.
    pipeline(
        stream,
        &[("MULTI", "+OK"), ("SET bob 1", "+QUEUED"), ("DISCARD", "+OK"), ("GET bob", &bulk("60"))],
    );
    exchange(stream, "EXEC", "-ERR EXEC without MULTI");

    // If a command fails at the end, nothing takes effect.
    let reason = "the value is not a decimal number of 64 bits, or would not be one";
    pipeline(
        stream,
        &[
            ("MULTI", "+OK"),
            ("SET t text", "+QUEUED"),
            ("INCR t", "+QUEUED"),
            ("EXEC", &format!("-EXECABORT nothing took effect: {reason}")),
            ("GET t", NIL),
        ],
    );
}

#[test]
fn a_watched_key_stops_a_transaction() {
    let server = Server::start(Limits::default());
    let watcher = &mut server.connect();
    let other = &mut server.connect();
    let executed = list(&["+OK"]);

    // EXEC succeeds if the other client leaves the key alone.
    exchange(watcher, "WATCH none k", "+OK");
    exchange(other, "PING", "+PONG");
    pipeline(watcher, &[("MULTI", "+OK"), ("SET k 1", "+QUEUED"), ("EXEC", &executed)]);

    // It returns nil if the other client writes the key.
    exchange(watcher, "WATCH none k", "+OK");
    exchange(other, "SET k 2", "+OK");
    pipeline(watcher, &[("MULTI", "+OK"), ("SET k 1", "+QUEUED"), ("EXEC", NIL_LIST)]);

    // That EXEC has ended the watch.
    pipeline(
        watcher,
        &[("MULTI", "+OK"), ("SET k 3", "+QUEUED"), ("EXEC", &executed), ("GET k", &bulk("3"))],
    );
}

/// A pipeline sends EXEC before it has seen the answer to WATCH.
#[test]
fn exec_is_aborted_after_every_kind_of_failed_watch() {
    let server = Server::start(Limits { request_bytes: 100_000, ..Limits::default() });
    let too_many_keys: String = (0..300).map(|number| format!(" {number}")).collect();
    let too_long_key = strings(&["WATCH", "k", &"k".repeat(LONG_KEY_BYTES)]);

    for start in [
        format!("WATCH k{too_many_keys}\r\nMULTI"),
        format!("WATCH k{too_many_keys}\r\nWATCH other\r\nMULTI"),
        format!("{too_long_key}\r\nMULTI"),
        "WATCH\r\nMULTI".to_owned(),
        "MULTI\r\nWATCH k".to_owned(),
    ] {
        // The failure concerns only the first transaction.
        let first = format!("{start}\r\nSET k 1\r\nEXEC");
        let answer = server.ask(format!("{first}\r\nMULTI\r\nEXISTS k\r\nEXEC\r\nQUIT\r\n"));
        assert!(answer.contains("-EXECABORT"), "{start:.30}: {answer}");
        assert!(answer.ends_with("*1\r\n:0\r\n+OK\r\n"), "{start:.30}: {answer}");
    }

    let answer = server.ask("WATCH\r\nUNWATCH\r\nMULTI\r\nINCR k\r\nEXEC\r\nQUIT\r\n");
    assert!(answer.ends_with("*1\r\n:1\r\n+OK\r\n"), "{answer}");
}

/// Watched keys and queued commands stay in the connection's memory, so the store's limits do not
/// cover them.
#[test]
fn watches_and_transactions_are_limited() {
    let server = Server::start(Limits { request_bytes: 100_000, ..Limits::default() });
    // Each key or command counts as at least 400 bytes, so 300 of them exceed the limit.
    for (commands, problem) in [
        ("WATCH k\r\n".repeat(300), "-ERR the watched keys would need more than 100000 bytes"),
        (format!("MULTI\r\n{}", "PING\r\n".repeat(300)), "-ERR a transaction has at most"),
    ] {
        assert!(server.ask(format!("{commands}QUIT\r\n")).contains(problem), "{problem}");
    }
}

// ---- Scanning and deleting many keys ----

/// Writes the keys `key:0`, `key:1` and so on. `count` must be a multiple of 100.
fn fill(stream: &mut TcpStream, count: usize) {
    for first in (0..count).step_by(100) {
        let pairs: String = (first..first + 100).map(|n| format!(" key:{n} v")).collect();
        exchange(stream, &format!("MSET{pairs}"), "+OK");
    }
}

/// The answer to one SCAN.
struct Page {
    /// The next cursor, or the error if there was one.
    cursor: String,
    keys: Vec<String>,
}

/// Sends one SCAN. The cursor 0 begins an iteration, and is returned again with its last page.
fn scan(server: &Server, arguments: &str) -> Page {
    let answer = server.ask(format!("SCAN {arguments}\r\nQUIT\r\n"));
    // Skip the lengths of strings and lists, and the answer to QUIT.
    let mut words = answer.lines().filter(|line| !line.starts_with(['$', '*', '+']));
    let cursor = words.next().unwrap().to_owned();
    Page { cursor, keys: words.map(str::to_owned).collect() }
}

/// SCAN returns every key that exists during the whole iteration, while other keys come and go.
#[test]
fn a_scan_is_complete() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    fill(stream, 3000);

    let mut cursor = "0".to_owned();
    let mut keys = BTreeSet::new();
    loop {
        let page = scan(&server, &format!("{cursor} MATCH key:*"));
        cursor = page.cursor;
        keys.extend(page.keys);

        pipeline(stream, &[(&format!("SET other{cursor} v"), "+OK"), ("UNLINK key:0", ":1")]);
        exchange(stream, "SET key:0 v", "+OK");
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(keys.len(), 3000);

    // A cursor that the server never gave out is refused.
    assert!(server.ask("SCAN 77\r\nQUIT\r\n").contains("begin again with 0"));
}

/// Matching takes time on a thread that other clients need too.
#[test]
fn long_patterns_are_refused() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    let key = "a".repeat(60_000);
    exchange(stream, &format!("SET {key} v"), "+OK");

    let longest = format!("*{}", "a".repeat(254));
    exchange(stream, &format!("KEYS {longest}"), &strings(&[&key]));
    exchange(stream, &format!("KEYS {key}*"), &strings(&[&key]));

    let error = "-ERR the pattern has 256 bytes from its first special character on, more than \
                 255: use a shorter one, and filter the keys in the client";
    for command in ["KEYS", "SCAN 0 MATCH", "CONFIG GET"] {
        exchange(stream, &format!("{command} {longest}b"), error);
    }
    let error = "-ERR the patterns have 1025 bytes, more than 1024: use CONFIG GET *";
    exchange(stream, &format!("CONFIG GET{}", " *".repeat(1025)), error);
}

/// Many libraries implement `clear` by deleting each page of a SCAN.
#[test]
fn each_page_of_a_scan_can_be_deleted() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    for (option, size) in [("", 100), ("COUNT 50", 50), ("COUNT 300", 300)] {
        fill(stream, 600);
        let mut cursor = "0".to_owned();
        for _ in 0..600 / size {
            let page = scan(&server, &format!("{cursor} {option}"));
            let delete = format!("DEL none {}", page.keys.join(" "));
            exchange(stream, &delete, &format!(":{size}"));
            cursor = page.cursor;
        }
        assert_eq!(cursor, "0");
        exchange(stream, "DBSIZE", ":0");
    }
}

/// Each transaction that changes something raises the revision by one.
#[test]
fn a_long_deletion_is_one_transaction() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    let revision = || server.service.router.rsm().with_machine(|store| store.revision());
    let keys: String = (0..1000).map(|number| format!(" key:{number}")).collect();

    for command in ["DEL", "UNLINK"] {
        fill(stream, 1000);
        let revision_before = revision();
        exchange(stream, &format!("{command} '' none key:0{keys}"), ":1000");
        assert_eq!(revision(), revision_before + 1);
    }

    // Other writes remain limited.
    let error = "-ERR 500 comparisons and steps: at most 128 are allowed";
    exchange(stream, &format!("MSET{keys}"), error);
}

#[test]
fn a_long_deletion_with_an_invalid_key_deletes_nothing() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    fill(stream, 200);

    let keys: Vec<String> = (0..200).map(|n| format!("key:{n}")).collect();
    let long_key = "k".repeat(LONG_KEY_BYTES);
    let mut delete = vec!["DEL"];
    delete.extend(keys.iter().map(String::as_str));
    delete.push(&long_key);
    pipeline(stream, &[(&strings(&delete), KEY_TOO_LONG), ("DBSIZE", ":200")]);
}

#[test]
fn the_cursor_of_another_server_is_refused() {
    let issuer = Server::start(Limits::default());
    let other = Server::start(Limits::default());

    // Both servers have the same keys, and an unfinished scan of them.
    let begin_scan = |server: &Server| {
        fill(&mut server.connect(), 1100);
        scan(server, "0").cursor
    };
    let cursor = begin_scan(&issuer);
    begin_scan(&other);

    // JavaScript's numbers are exact only below 2^53.
    assert!(cursor.parse::<u64>().is_ok_and(|cursor| (1..1 << 53).contains(&cursor)), "{cursor}");
    assert!(scan(&other, &cursor).cursor.contains("begin again with 0"));
}

//! Redis' protocol, checked byte for byte.
//!
//! The first byte of an answer gives its type: `+` is a status, `-` an error, `:` a number, `$n` a
//! string of n bytes, and `*n` a list of n elements. A length of -1 means nil.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use kvd::front::Limits;

use super::Server;

/// Sends `request` and compares the same number of bytes with `expected`.
fn exchange(stream: &mut TcpStream, request: &str, expected: &str) {
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = vec![0; expected.len()];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(String::from_utf8_lossy(&answer), expected, "{request:?}");
}

// ---- Single commands and pipelines ----

/// Libraries send the requests of a whole program over one connection.
#[test]
fn each_command_has_its_own_answer() {
    let server = Server::start(Limits::default());
    let mut stream = server.connect();
    let long = "k".repeat(70_000);
    let error = "-ERR a key has 70000 bytes: 1 to 65536 are allowed\r\n";
    let get = |key: &str| format!("*2\r\n$3\r\nGET\r\n${}\r\n{key}\r\n", key.len());

    let pipeline =
        ["SET good 1\r\n", &get("good"), &get(""), &get(&long), "EXISTS good\r\n"].concat();
    exchange(&mut stream, &pipeline, &format!("+OK\r\n$1\r\n1\r\n$-1\r\n{error}:1\r\n"));
}

/// Each value has its own limit, however many are requested at once.
#[test]
fn large_values_can_be_read_together() {
    let server = Server::start(Limits::default());
    let mut stream = server.connect();
    let value = "x".repeat(1 << 20);
    let bulk = format!("$1048576\r\n{value}\r\n");
    exchange(&mut stream, &format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n{bulk}"), "+OK\r\n");
    exchange(&mut stream, &"GET k\r\n".repeat(30), &bulk.repeat(30));

    // The reply to a single command is limited. After the error, the next command is answered.
    let many = format!("MGET{}\r\nPING\r\n", " k".repeat(9));
    let error =
        "-ERR the reply would be too large: ask for fewer keys at once, or use SCAN\r\n+PONG\r\n";
    exchange(&mut stream, &many, error);

    // A value with one more byte is refused in the same way.
    let long = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1048577\r\n{value}x\r\nPING\r\n");
    exchange(
        &mut stream,
        &long,
        "-ERR a value would have 1048577 bytes, more than 1048576\r\n+PONG\r\n",
    );

    // The number of keys in a read is not limited like the steps of a write.
    exchange(&mut stream, &format!("MGET{}\r\n", " n".repeat(1100)), "*1100\r\n$-1\r\n");
}

/// Current clients begin with version 3, which adds maps (`%`), sets (`~`), text (`=`) and nil
/// (`_`).
#[test]
fn version_3_has_its_own_forms() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    let hello = "%7\r\n$6\r\nserver\r\n$3\r\nkvd\r\n$7\r\nversion\r\n$5\r\n7.0.0\r\n$5\r\n\
                 proto\r\n:3\r\n$2\r\nid\r\n:1\r\n$4\r\nmode\r\n$7\r\ncluster\r\n$4\r\nrole\r\n\
                 $6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n";
    exchange(stream, "HELLO 3 AUTH default any SETNAME me\r\n", hello);
    exchange(stream, "INFO cluster\r\n", "=34\r\ntxt:# Cluster\r\ncluster_enabled:1\r\n\r\n");

    // Redis' answer, with fewer flags and categories.
    let get = "*10\r\n$3\r\nget\r\n:2\r\n~1\r\n+readonly\r\n:1\r\n:1\r\n:1\r\n~1\r\n+@read\r\n\
               ~0\r\n~1\r\n%3\r\n$5\r\nflags\r\n~1\r\n+RO\r\n$12\r\nbegin_search\r\n%2\r\n$4\r\n\
               type\r\n$5\r\nindex\r\n$4\r\nspec\r\n%1\r\n$5\r\nindex\r\n:1\r\n$9\r\nfind_keys\r\n\
               %2\r\n$4\r\ntype\r\n$5\r\nrange\r\n$4\r\nspec\r\n%3\r\n$7\r\nlastkey\r\n:0\r\n\
               $7\r\nkeystep\r\n:1\r\n$5\r\nlimit\r\n:0\r\n~0\r\n";
    exchange(stream, "COMMAND INFO get none\r\n", &format!("*2\r\n{get}_\r\n"));

    exchange(stream, "GET none\r\nCLIENT GETNAME\r\n", "_\r\n$2\r\nme\r\n");
    exchange(stream, "CONFIG GET save\r\nHELLO 4\r\n", "%1\r\n$4\r\nsave\r\n$0\r\n\r\n-NOPROTO ");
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

/// The rows share one store, so each sees the effects of those before it.
#[test]
fn small_commands() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    for (commands, answers) in [
        ("SET city \"New York\"\r\n*-1\r\nGET city\r\n", "+OK\r\n$8\r\nNew York\r\n"),
        ("TYPE city\r\nTYPE none\r\n", "+string\r\n+none\r\n"),
        ("GETDEL city\r\nGETDEL city\r\n", "$8\r\nNew York\r\n$-1\r\n"),
        (
            "MSET a 1 b 2 c 3\r\nMSETNX d 4 a 5\r\nMGET a d\r\n",
            "+OK\r\n:0\r\n*2\r\n$1\r\n1\r\n$-1\r\n",
        ),
        ("KEYS [ab]\r\n", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
        ("SCAN 0 MATCH c* COUNT 10\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nc\r\n"),
        ("INCRBY a +5\r\n", "-ERR value is not an integer or out of range\r\n"),
        ("FLUSHALL\r\nDBSIZE\r\n", "+OK\r\n:0\r\n"),
        ("COMMAND GETKEYS mset a 1 b 2\r\n", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
        ("INFO keyspace\r\n", "$12\r\n# Keyspace\r\n\r\n"),
        (
            "MULTI\r\nSET k v\r\nUNWATCH\r\nEXEC\r\n",
            "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n",
        ),
        (
            "MULTI\r\nCLIENT SETNAME me\r\nDISCARD\r\nCLIENT GETNAME\r\n",
            "+OK\r\n-ERR Command not allowed inside a transaction\r\n+OK\r\n$-1\r\n",
        ),
        ("COMMAND COUNT\r\n", ":41\r\n"),
    ] {
        exchange(stream, commands, answers);
    }
}

#[test]
fn variants_of_set_increment_and_flush_work_as_in_redis() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    for (commands, answers) in [
        ("SETNX k 1\r\nSETNX k 2\r\nGETSET k 10\r\n", ":1\r\n:0\r\n$1\r\n1\r\n"),
        ("DECR k\r\nDECRBY k -2\r\nSTRLEN k\r\n", ":9\r\n:11\r\n:2\r\n"),
        ("DECRBY k -9223372036854775808\r\n", "-ERR value is not an integer or out of range\r\n"),
        ("MSET a 1 b\r\n", "-ERR wrong number of arguments for 'mset' command\r\n"),
        ("MSETNX a 1 b\r\n", "-ERR wrong number of arguments for 'msetnx' command\r\n"),
        ("FLUSHDB now\r\nFLUSHDB sync sync\r\n", "-ERR syntax error\r\n-ERR syntax error\r\n"),
        ("DBSIZE\r\nFLUSHDB async\r\nDBSIZE\r\n", ":1\r\n+OK\r\n:0\r\n"),
    ] {
        exchange(stream, commands, answers);
    }
}

// ---- Transactions ----

/// A transaction takes effect as a whole. If a command of it is refused, nothing has happened.
#[test]
fn transactions_are_atomic() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    exchange(stream, "MSET alice 100 bob 0\r\n", "+OK\r\n");

    let queued = "+QUEUED\r\n";
    let transfer = "MULTI\r\nDECRBY alice 60\r\nINCRBY bob 60\r\nGET bob\r\nEXEC\r\nGET bob\r\n";
    let answers = "*3\r\n:40\r\n:60\r\n$2\r\n60\r\n$2\r\n60\r\n";
    exchange(stream, transfer, &format!("+OK\r\n{}{answers}", queued.repeat(3)));

    // An unknown command aborts the transaction before it is executed.
    let refused = "MULTI\r\nDECRBY alice 40\r\nINCRBYFLOAT bob 40\r\nEXEC\r\nMGET alice bob\r\n";
    let error = "-ERR unknown command 'INCRBYFLOAT': docs/servers/clients.md lists the commands of \
         this server\r\n";
    let abort = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    let same = "*2\r\n$2\r\n40\r\n$2\r\n60\r\n";
    exchange(stream, refused, &format!("+OK\r\n{queued}{error}{abort}{same}"));

    // DISCARD drops the queued commands, and ends the transaction.
    exchange(
        stream,
        "MULTI\r\nSET bob 1\r\nDISCARD\r\nGET bob\r\n",
        "+OK\r\n+QUEUED\r\n+OK\r\n$2\r\n60\r\n",
    );
    exchange(stream, "EXEC\r\n", "-ERR EXEC without MULTI\r\n");

    // If a command fails at the end, nothing takes effect.
    let failing = "MULTI\r\nSET t text\r\nINCR t\r\nEXEC\r\nGET t\r\n";
    let reason = "the value is not a decimal number of 64 bits, or would not be one";
    let abort = format!("-EXECABORT nothing took effect: {reason}\r\n$-1\r\n");
    exchange(stream, failing, &format!("+OK\r\n{}{abort}", queued.repeat(2)));
}

#[test]
fn a_watched_key_stops_a_transaction() {
    let server = Server::start(Limits::default());
    let watcher = &mut server.connect();
    let other = &mut server.connect();

    // EXEC succeeds if the other client leaves the key alone, and returns nil if it writes it.
    for (change, changed, answer) in
        [("PING\r\n", "+PONG\r\n", "*1\r\n+OK\r\n"), ("SET k 2\r\n", "+OK\r\n", "*-1\r\n")]
    {
        exchange(watcher, "WATCH none k\r\n", "+OK\r\n");
        exchange(other, change, changed);
        exchange(watcher, "MULTI\r\nSET k 1\r\nEXEC\r\n", &format!("+OK\r\n+QUEUED\r\n{answer}"));
    }

    // EXEC ends the watch.
    exchange(
        watcher,
        "MULTI\r\nSET k 3\r\nEXEC\r\nGET k\r\n",
        "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n$1\r\n3\r\n",
    );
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
        exchange(stream, &format!("MSET{pairs}\r\n"), "+OK\r\n");
    }
}

/// The answer to one SCAN.
struct Page {
    /// The next cursor, or the error if there was one.
    cursor: String,
    keys: Vec<String>,
}

fn scan(server: &Server, arguments: &str) -> Page {
    let answer = server.ask(format!("SCAN {arguments}\r\nQUIT\r\n"));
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
    let mut keys = std::collections::BTreeSet::new();
    loop {
        let page = scan(&server, &format!("{cursor} MATCH key:*"));
        cursor = page.cursor;
        keys.extend(page.keys);

        exchange(stream, &format!("SET other{cursor} v\r\nUNLINK key:0\r\n"), "+OK\r\n:1\r\n");
        exchange(stream, "SET key:0 v\r\n", "+OK\r\n");
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(keys.len(), 3000);
    assert!(server.ask("SCAN 77\r\nQUIT\r\n").contains("begin again with 0"));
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
            let delete = format!("DEL none {}\r\n", page.keys.join(" "));
            exchange(stream, &delete, &format!(":{size}\r\n"));
            cursor = page.cursor;
        }
        assert_eq!(cursor, "0");
        exchange(stream, "DBSIZE\r\n", ":0\r\n");
    }
}

/// A key that is too long must not abort a long DEL halfway.
#[test]
fn a_long_deletion_is_refused_before_its_first_part() {
    let server = Server::start(Limits::default());
    let stream = &mut server.connect();
    // A transaction has at most 128 steps, so the invalid key is in the second part.
    fill(stream, 200);

    // The command has 202 words: its name, the 200 keys, and the invalid one.
    let keys = (0..200).map(|n| format!("key:{n}")).chain(["k".repeat(70_000)]);
    let words: String = keys.map(|key| format!("${}\r\n{key}\r\n", key.len())).collect();
    let answers = "-ERR a key has 70000 bytes: 1 to 65536 are allowed\r\n:200\r\n";
    exchange(stream, &format!("*202\r\n$3\r\nDEL\r\n{words}DBSIZE\r\n"), answers);
}

#[test]
fn the_cursor_of_another_server_is_refused() {
    let servers = [(); 2].map(|()| Server::start(Limits::default()));
    let [cursor, _] = servers.each_ref().map(|server| {
        fill(&mut server.connect(), 1100);
        scan(server, "0").cursor
    });

    // JavaScript's numbers are exact only below 2^53.
    assert!(cursor.parse::<u64>().is_ok_and(|cursor| (1..1 << 53).contains(&cursor)), "{cursor}");
    assert!(scan(&servers[1], &cursor).cursor.contains("begin again with 0"));
}

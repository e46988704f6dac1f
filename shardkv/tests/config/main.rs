//! Configurations as plain values, without a network: the shard of a key, the balancing of shards
//! over groups, the text form, and mistakes of callers.
//!
//! The expected tables are worked examples of the course's rules (the *spec*). They are exact
//! because stored data depends on the shard of each key, and lab tests on which shards move.

use std::collections::BTreeMap;

use shardkv::{ConfigError, ConfigNum, Gid, Groups, SHARDS, ShardConfig, ShardId};

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// A group with these servers, as a join needs it.
fn group(gid: u64, servers: &[&str]) -> Groups {
    BTreeMap::from([(Gid::new(gid), names(servers))])
}

/// A group with one server, whose name is unique.
fn any_group(gid: u64) -> Groups {
    group(gid, &[&format!("server-{gid}-0")])
}

/// The group of each shard in order, separated by spaces. 0 stands for no group.
fn owners(config: &ShardConfig) -> String {
    let gids: Vec<String> = config.shards().iter().map(Gid::to_string).collect();
    gids.join(" ")
}

/// Checks that the configuration has exactly these groups, and that they share all shards evenly.
#[track_caller]
fn assert_balanced_over(config: &ShardConfig, gids: &[u64]) {
    let gids: Vec<Gid> = gids.iter().copied().map(Gid::new).collect();
    assert_eq!(config.groups().keys().copied().collect::<Vec<_>>(), gids);
    if gids.is_empty() {
        return;
    }

    let shard_count = |gid: &Gid| config.shards().iter().filter(|owner| *owner == gid).count();
    let counts: Vec<usize> = gids.iter().map(shard_count).collect();
    assert_eq!(counts.iter().sum::<usize>(), SHARDS, "every shard has a group that is there");
    let difference = counts.iter().max().unwrap() - counts.iter().min().unwrap();
    assert!(difference <= 1, "unbalanced: {counts:?}");
}

/// The shard of a key: FNV-1a modulo 12.
#[test]
fn keys_are_spread_as_the_spec_computes() {
    for (key, shard) in [("", 1), ("a", 4), ("k", 6), ("k0", 10), ("k1", 9)] {
        assert_eq!(ShardId::of_key(key).get(), shard, "{key:?}");
    }

    /// The shards of the keys `k0` to `k59`, which the lab tests use, with ten keys in each row.
    const LAB_KEY_SHARDS: [[usize; 10]; 6] = [
        [10, 9, 0, 11, 6, 5, 8, 7, 6, 5],
        [7, 8, 5, 6, 3, 4, 1, 2, 11, 0],
        [4, 3, 2, 1, 0, 11, 10, 9, 0, 11],
        [9, 10, 11, 0, 5, 6, 7, 8, 5, 6],
        [10, 9, 0, 11, 6, 5, 8, 7, 6, 5],
        [3, 4, 1, 2, 7, 8, 5, 6, 11, 0],
    ];
    for (number, &shard) in LAB_KEY_SHARDS.iter().flatten().enumerate() {
        let key = format!("k{number}");
        assert_eq!(ShardId::of_key(&key).get(), shard, "{key}");
    }
}

/// Nine groups join and eight leave. The result must equal every table of the specification.
#[test]
fn shards_are_shared_out_as_the_spec_computes() {
    /// The owners after each of the groups 1 to 9 has joined.
    const JOINS: [&str; 9] = [
        "1 1 1 1 1 1 1 1 1 1 1 1",
        "2 2 2 2 2 2 1 1 1 1 1 1",
        "3 3 2 2 2 2 3 3 1 1 1 1",
        "4 3 4 2 2 2 3 3 4 1 1 1",
        "4 3 4 5 2 2 3 3 4 5 1 1",
        "6 6 4 5 2 2 3 3 4 5 1 1",
        "6 6 4 5 2 2 3 3 4 5 7 1",
        "6 6 4 5 8 2 3 3 4 5 7 1",
        "6 6 4 5 8 2 9 3 4 5 7 1",
    ];
    /// The owners after each of the groups 2 to 9 has left.
    const LEAVES: [&str; 8] = [
        "6 6 4 5 8 1 9 3 4 5 7 1",
        "6 6 4 5 8 1 9 7 4 5 7 1",
        "6 6 8 5 8 1 9 7 9 5 7 1",
        "6 6 8 1 8 1 9 7 9 6 7 1",
        "7 8 8 1 8 1 9 7 9 9 7 1",
        "1 8 8 1 8 1 9 8 9 9 9 1",
        "1 1 9 1 1 1 9 9 9 9 9 1",
        "1 1 1 1 1 1 1 1 1 1 1 1",
    ];

    let mut config = ShardConfig::new();
    for (gid, expected) in (1..).zip(JOINS) {
        config.join_balance(any_group(gid)).unwrap();
        assert_eq!(owners(&config), expected, "join {gid}");
    }
    for (gid, expected) in (2..).zip(LEAVES) {
        config.leave_balance(&[Gid::new(gid)]).unwrap();
        assert_eq!(owners(&config), expected, "leave {gid}");
    }
    assert_eq!(config.num(), ConfigNum::new((JOINS.len() + LEAVES.len()) as u64));
}

/// The first group leaves and joins again. Then no group is left.
#[test]
fn a_group_that_comes_back_gets_shards_again() {
    let mut config = ShardConfig::new();
    config.join_balance(any_group(1)).unwrap();
    config.join_balance(any_group(2)).unwrap();
    config.leave_balance(&[Gid::new(1)]).unwrap();
    assert_eq!(owners(&config), "2 2 2 2 2 2 2 2 2 2 2 2");

    config.join_balance(any_group(1)).unwrap();
    assert_eq!(owners(&config), "1 1 1 1 1 1 2 2 2 2 2 2");

    config.leave_balance(&[Gid::new(1), Gid::new(2)]).unwrap();
    assert_eq!(owners(&config), "0 0 0 0 0 0 0 0 0 0 0 0");
    assert_eq!(config.num(), ConfigNum::new(5), "two groups that leave together are one change");
}

/// The course's `TestBasic`: two groups join with their servers, and leave again.
#[test]
fn basic() {
    let mut config = ShardConfig::new();
    assert_balanced_over(&config, &[]);

    config.join_balance(group(1, &["x", "y", "z"])).unwrap();
    assert_balanced_over(&config, &[1]);
    config.join_balance(group(2, &["a", "b", "c"])).unwrap();
    assert_balanced_over(&config, &[1, 2]);
    assert_eq!(config.groups()[&Gid::new(1)], names(&["x", "y", "z"]));
    assert_eq!(config.groups()[&Gid::new(2)], names(&["a", "b", "c"]));

    config.leave_balance(&[Gid::new(1)]).unwrap();
    assert_balanced_over(&config, &[2]);
    config.leave_balance(&[Gid::new(2)]).unwrap();
    assert_balanced_over(&config, &[]);
}

/// Conversion to the course's JSON and back. Groups are in the order of their numbers as text.
#[test]
fn text_is_the_courses_json() {
    let mut config = ShardConfig::new();
    assert_eq!(config.to_string(), r#"{"Num":0,"Shards":[0,0,0,0,0,0,0,0,0,0,0,0],"Groups":{}}"#);

    // The shards go one by one to the group with fewer shards, so they alternate.
    config.join_balance([any_group(2), any_group(10)].into_iter().flatten().collect()).unwrap();
    let text = concat!(
        r#"{"Num":1,"Shards":[2,10,2,10,2,10,2,10,2,10,2,10],"#,
        r#""Groups":{"10":["server-10-0"],"2":["server-2-0"]}}"#,
    );
    assert_eq!(config.to_string(), text);
    assert_eq!(text.parse::<ShardConfig>().unwrap(), config);
}

/// A text needs all three fields, and an owner for each of the twelve shards.
#[test]
fn incomplete_texts_are_refused() {
    for text in ["", "{}", r#"{"Num":1,"Shards":[1],"Groups":{}}"#] {
        assert!(text.parse::<ShardConfig>().is_err(), "{text}");
    }
}

/// A text with invalid groups is rejected, and the message names the group.
#[test]
fn texts_that_make_no_sense_are_refused_by_name() {
    let cases = [
        (r#""1":["x"],"1":["y"]"#, "group 1 stands twice"),
        (r#""1":["x","x"]"#, "group 1 names server \"x\" twice"),
        (r#""1":[""]"#, "group 1 has a server without a name"),
        (r#""1":[]"#, "group 1 has no servers"),
        (r#""1":["x"],"2":["x"]"#, "belongs to group 1 already"),
        (r#""0":["x"]"#, "0 cannot be a group's number"),
    ];
    for (groups, message) in cases {
        let text =
            format!(r#"{{"Num":1,"Shards":[1,1,1,1,1,1,1,1,1,1,1,1],"Groups":{{{groups}}}}}"#);
        let error = text.parse::<ShardConfig>().expect_err(message).to_string();
        assert!(error.contains(message), "{error}");
    }
}

/// Each kind of invalid join has its own error.
#[test]
fn a_refused_join_changes_nothing() {
    let mut config = ShardConfig::new();
    config.join_balance(group(1, &["x"])).unwrap();
    let before = config.clone();

    let joins = [
        (Groups::new(), ConfigError::NoGroups),
        (group(0, &["y"]), ConfigError::NotAGroup),
        (group(2, &[]), ConfigError::NoServers(Gid::new(2))),
        (group(1, &["y"]), ConfigError::Present(Gid::new(1))),
        (group(2, &["x"]), ConfigError::NameTaken { name: "x".to_owned(), gid: Gid::new(1) }),
        (group(2, &["y", ""]), ConfigError::EmptyName(Gid::new(2))),
        (
            group(2, &["y", "z", "y"]),
            ConfigError::RepeatedServer { name: "y".to_owned(), gid: Gid::new(2) },
        ),
    ];
    for (joining, error) in joins {
        assert_eq!(config.join_balance(joining), Err(error));
        assert_eq!(config, before);
    }
}

/// If one of the groups in a leave is unknown, the others stay, too.
#[test]
fn a_refused_leave_changes_nothing() {
    let mut config = ShardConfig::new();
    config.join_balance(any_group(1)).unwrap();
    let before = config.clone();

    assert_eq!(config.leave_balance(&[]), Err(ConfigError::NoGroups));
    let both = [Gid::new(1), Gid::new(2)];
    assert_eq!(config.leave_balance(&both), Err(ConfigError::Absent(Gid::new(2))));
    assert_eq!(config, before);
}

//! The order of events comes from Jepsen's `:index`, or else from the times, and only as a last
//! resort from the order of the lines. Times may have fractions.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.

use crate::support::{Exit, check};

/// Removes `field` and all later fields from the map in each line.
fn drop_fields_from(field: &str, maps: &str) -> String {
    maps.lines().map(|map| map[..map.find(field).unwrap()].to_owned() + "}\n").collect()
}

/// The read began before the write had returned, but the lines are in another order.
#[test]
fn index_and_time_give_the_order() {
    let lines = "{:type :invoke, :f :write, :value 1, :process 0, :time 10, :index 1}
{:type :ok, :f :write, :value 1, :process 0, :time 20, :index 3}
{:type :invoke, :f :read, :value nil, :process 1, :time 5, :index 0}
{:type :ok, :f :read, :value nil, :process 1, :time 15, :index 2}
";
    check(lines).passes().prints("lines in another order than their :index");

    let without_index = drop_fields_from(", :index", lines);
    let without_time_or_index = drop_fields_from(", :time", lines);
    check(&without_index).passes().prints("lines in another order than their :time");
    check(&without_time_or_index).finds_violation();

    // After the write had returned, the read finds nothing.
    let late = without_index.replace(":time 5", ":time 25").replace(":time 15", ":time 30");
    check(&late).finds_violation().prints("the return at 30 of client 1's read: nil (line 3)");

    let twice = lines.replace(":index 3", ":index 0");
    check(&twice).rejects("line 3: the :index 0 is also in line 2");
}

#[test]
fn an_index_that_some_lines_lack_may_not_contradict_the_lines() {
    let lines = "{:type :invoke, :f :write, :value 1, :process 0, :index 0}
{:type :ok, :f :write, :value 1, :process 0}
{:type :invoke, :f :read, :value nil, :process 1, :index 2}
{:type :ok, :f :read, :value nil, :process 1, :index 3}
";
    check(lines).finds_violation().prints("client 1's read: nil (line 3)");

    let moved = lines.replace(":index 3", ":index 1");
    check(&moved).rejects("line 4: :index is out of order");
}

/// A program may write 13 after 12.5, or 15.0 after 14. All times of a file have one unit.
#[test]
fn times_may_have_fractions() {
    // Small numbers, and milliseconds since 1970.
    for epoch in ["", "17900000000"] {
        // The write returns at 13, so only a read that is called by then may miss it.
        for (read, status) in [
            ("12.75", Exit::Passed),
            ("13", Exit::Passed),
            ("13.25", Exit::NotLinearizable),
            ("14", Exit::NotLinearizable),
        ] {
            let lines = format!(
                r#"{{"client":1,"op":"write","value":1,"call":{epoch}12.5,"return":{epoch}13}}
{{"client":2,"op":"read","out_value":null,"call":{epoch}{read},"return":{epoch}15.0}}
"#
            );
            check(&lines).exits(status).prints("(2 operations of register");
        }
    }
}

#[test]
fn times_in_edn_may_have_fractions() {
    let edn = "{:type :invoke, :f :write, :value 1, :process 0, :time 0.5}
{:type :ok, :f :write, :value 1, :process 0, :time 2}
{:type :invoke, :f :read, :value nil, :process 1, :time 1.5}
{:type :ok, :f :read, :value nil, :process 1, :time 2.5M}
";
    check(edn).passes().prints("lines in another order than their :time");

    let late = edn.replace("1.5", "2.25");
    check(&late).finds_violation().prints("the return at 2500000000 of client 1's read: nil");

    let endless = edn.replace("2.5M", "1e300");
    check(&endless).rejects("line 4: `time` is 1e300; expected a number");
}

//! A server answers `/readyz` with 200 only if another one could safely be stopped in its favour.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::time::Duration;

use labrt::files::Folder as _;
use labrt::sim;
use labrt::sim::Stalls;

use super::fixture::{
    ALL, Cluster, PLAIN, TIMED, http_get, ip, member_list, next_server, simulate, wait_for_page,
    wait_until_ready,
};

#[test]
fn a_new_server_is_alive_while_it_joins_and_ready_once_it_votes() {
    simulate(TIMED, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);

        cluster.serve(4, &format!("--join {}", member_list(&[1, 2])));
        wait_for_page(4, "/livez", "200 OK");
        assert!(http_get(4, "/readyz").starts_with("HTTP/1.1 503"));

        cluster.run("member", &[1, 2], &format!("add {}", member_list(&[4])));
        wait_for_page(4, "/readyz", "has no vote");
        assert!(http_get(4, "/metrics").contains("\nsum_is_learner 1\n"));

        cluster.run("member", &[1, 2], "promote 4");
        wait_until_ready(4);
    });
}

#[test]
fn followers_that_cannot_reach_each_other_are_not_ready() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let leader = cluster.leader();
        let one = next_server(leader);
        let other = next_server(one);

        cluster.net.cut(ip(one), ip(other));
        for id in [one, other] {
            wait_for_page(id, "/readyz", "cannot reach a voter");
        }
        assert!(http_get(leader, "/readyz").contains("200 OK"));

        // If a follower is down instead, the other one must keep its clients.
        cluster.kill(other);
        assert!(http_get(one, "/readyz").contains("200 OK"));
    });
}

/// A follower applies a committed entry without waiting for its own disk.
#[test]
fn a_ready_server_has_saved_every_acknowledged_write() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);

        // Simulate slow disks: one in three steps of their tasks stalls for up to 400 ms.
        sim::set_stalls(Some(Stalls::new("labrt/src/disk", 3, Duration::from_millis(400))));

        // Each request carries a unique text, which must be in the files of a ready server.
        for (round, id) in (0..30).zip([1, 2, 3].into_iter().cycle()) {
            let text = format!("write-{round:02}");
            cluster.run("call", ALL, &format!("[1,{text:?}]"));
            wait_until_ready(id);

            assert!(durable_text(cluster, id).contains(&text), "server {id} lacks {text}");
        }
    });
}

/// The content of all files that server `id` would still have after a power cut.
fn durable_text(cluster: &Cluster, id: u8) -> String {
    let directory = cluster.directories[&id].after_power_cut();
    let files = directory.list().unwrap().into_iter().filter_map(|name| directory.read(&name));
    let bytes: Vec<u8> = files.flatten().collect();
    String::from_utf8_lossy(&bytes).into_owned()
}

//! Two tasks play ping-pong, first on threads and then in a simulation. Finally, two tasks take two
//! locks in opposite orders, and the simulator reports the deadlock.
//!
//! `cargo run --profile test -p labrt --example ping_pong [seed]`

use std::sync::Arc;
use std::time::Duration;

use labrt::sim::{self, Config};
use labrt::{Mutex, Node, channel};

/// Plays ten strokes of 100 ms each, and returns how long that took on labrt's clock.
fn play() -> Duration {
    let start = labrt::now();
    let (to_pong, from_ping) = channel::bounded(0);
    let (to_ping, from_pong) = channel::bounded(0);

    // The other player returns each ball with the count of strokes, until the channel is closed.
    let node = Node::new("pong");
    let pong = node.spawn("player", move || {
        for stroke in &from_ping {
            labrt::sleep(Duration::from_millis(100));
            if to_ping.send(stroke + 1).is_err() {
                return;
            }
        }
    });

    let mut stroke = 0;
    while stroke < 10 {
        to_pong.send(stroke).expect("pong plays until we stop");
        stroke = from_pong.recv().expect("pong plays until we stop");
    }

    drop(to_pong);
    pong.join().expect("pong stops when we do");
    start.elapsed()
}

/// Two players each hold one bat and want the other's. Their sleeps ensure that both have their
/// first bat before either reaches for the second, so the deadlock happens under every seed.
fn provoke_deadlock() {
    let left = Arc::new(Mutex::new("left bat"));
    let right = Arc::new(Mutex::new("right bat"));

    let player = labrt::spawn_named("lefty", {
        let left = Arc::clone(&left);
        let right = Arc::clone(&right);
        move || {
            let _mine = left.lock();
            labrt::sleep(Duration::from_millis(1));
            let _yours = right.lock();
        }
    });

    let _mine = right.lock();
    labrt::sleep(Duration::from_millis(1));
    let _yours = left.lock();
    player.join().expect("the deadlock stops the run before this line");
}

fn main() {
    let seed = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(1);
    println!("threads: the game took {:?}", play());

    let run = sim::run(Config::new(seed), play);
    println!("simulated: {:?}, trace {:016x}", run.result, run.report.trace_hash);

    if let Err(failure) = sim::run(Config::new(seed), provoke_deadlock).result {
        println!("\n{failure}");
    }
}

//! One server of the store whose groups pull shards: `store serve`.
//!
//! `GROUP` is the number of its group, and is not set for the controller. A group also needs
//! `CERTS`, and the values of `--cluster` in `CONTROLLER` and, separated by spaces, in `STORES`.
//! The clusters must have the names `controller`, `store-0`, `store-1` and so on. These settings
//! are environment variables because `App` owns the command line, and `init` and `call` need the
//! same `GROUP` as `serve`.
//!
//! Start each cluster like a group of the bank in docs/services/shards.md. Then this has group 1
//! pull shard 1:
//!
//! ```text
//! $ control() { store call --name controller --cluster $CONTROLLER --tls $CERTS "$@"; }
//! $ control '{"Begin":{"shard":1,"to":1}}'
//! {"Begin":{"owner":0,"epoch":1,"next":1}}
//! $ until control --query 1 | grep '"owner":1'; do sleep 1; done
//! {"owner":1,"epoch":1,"next":null}
//! ```

use std::error::Error;
use std::process::ExitCode;

use daemon::{App, Client};
use rsm::exactly_once::Server;
use shardbank::store::controller::Controller;
use shardbank::store::group::Store;
use shardbank::store::puller::pull_shards;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let Ok(me) = variable("GROUP") else {
        return Ok(App::with_queries(Controller::default()).main());
    };
    let me: usize = me.parse().map_err(|error| format!("GROUP: {error}"))?;

    let app = App::with_queries(Store::new(me as u64)).extend(|server| {
        if let Err(error) = start_puller(server.clone(), me) {
            eprintln!("cannot call the other groups: {error:#}");
            std::process::exit(2);
        }
        Vec::new() // the puller needs no RPC services of its own
    });
    Ok(app.main())
}

/// Connects to all clusters, and spawns the task that pulls shards into the group `me`.
///
/// Clients start threads, so they must not be made before `App::main` has set up the signals.
fn start_puller(server: Server<Store>, me: usize) -> Result<(), Box<dyn Error>> {
    let certs = variable("CERTS")?;
    let certs = Some(certs.as_ref());
    let controller = Client::connect_to("controller", &variable("CONTROLLER")?, certs)?;
    let mut groups = Vec::new();
    for (number, members) in variable("STORES")?.split_whitespace().enumerate() {
        groups.push(Client::connect_to(&format!("store-{number}"), members, certs)?);
    }

    labrt::spawn(move || pull_shards(&server, me, &controller, &groups));
    Ok(())
}

/// Reads an environment variable. Unlike the standard library's error, this one names it.
fn variable(name: &str) -> Result<String, String> {
    std::env::var(name).map_err(|error| format!("{name}: {error}"))
}

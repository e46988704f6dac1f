//! The code that docs/services/overload.md quotes. It is only compiled: rsm/examples/overload.rs
//! runs the same timeouts in the simulator.
#![expect(dead_code)]

use std::error::Error;
use std::path::Path;
use std::time::Duration;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Planner {
    routes: u64,
}

impl rsm::StateMachine for Planner {
    type Request = String;
    type Reply = String;

    fn do_op(&mut self, destination: String) -> String {
        self.routes += 1;
        destination
    }
}

impl rsm::exactly_once::Service for Planner {
    const NAME: &'static str = "Planner";
}

fn main() -> std::process::ExitCode {
    daemon::App::plain(Planner::default())
        .extend(|server| {
            server.rsm().set_timeout(Duration::from_secs(10));
            server.rsm().set_max_unexecuted(5); // the backlog limit
            Vec::new() // no further RPC services
        })
        .main()
}

fn plan_route(destination: String) -> Result<String, Box<dyn Error>> {
    let servers = "1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001";
    let certs = Some(Path::new("certs"));
    let timeout = Duration::from_secs(20); // for one server
    let client: daemon::Client<Planner> =
        daemon::Client::connect_with_timeout("Planner", servers, certs, timeout)?;

    Ok(client.call_within(Duration::from_secs(30), destination)?) // the deadline
}

//! A client of real servers. Its arguments are the servers and the directory with the certificates:
//!
//! ```text
//! cargo run --example tally_client 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003 certs
//! ```

use std::time::Duration;

use tally::machine::{Request, Tally};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, certs] = &arguments[..] else {
        return Err("give the servers (1=host:port,2=…) and the directory of certificates".into());
    };
    let client = daemon::Client::<Tally>::connect(servers, certs)?;

    let request = Request::Add { name: "pears".to_owned(), amount: 1 };
    let timeout = Duration::from_secs(10);
    let count = client.call_within(timeout, request).map_err(|error| client.explain(error))?;
    println!("there are {count} pears");
    Ok(())
}

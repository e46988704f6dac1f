//! A tokio program that adds 600 jobs concurrently, through one client. Its arguments are the
//! servers, the directory with the certificates, and the timeout of each call in seconds:
//!
//! ```text
//! cargo run --example tokio_client 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003 certs 10
//! ```

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use daemon::Client;
use jobs::machine::{Jobs, Reply, Request};
use tokio::task::JoinSet;

/// Adds 600 jobs concurrently, and returns how many of them were acknowledged.
async fn add_jobs(client: Arc<Client<Jobs>>, timeout: Duration) -> usize {
    let mut tasks = JoinSet::new();
    for number in 0..600 {
        let client = Arc::clone(&client);
        tasks.spawn(async move {
            let request = Request::Put { body: format!("order {number}") };
            client.call_async_within(timeout, request).await.map_err(|error| client.explain(error))
        });
    }

    let mut added = 0;
    for outcome in tasks.join_all().await {
        match outcome {
            Ok(Reply::Added(_)) => added += 1,
            Ok(reply) => eprintln!("the queue replies {reply:?}"),
            Err(error) => eprintln!("{error}"),
        }
    }
    added
}

/// The whole program, apart from reading the command line, so that a test can run it too.
pub fn run(arguments: &[String]) -> Result<(), Box<dyn Error>> {
    let [servers, certs, seconds] = arguments else {
        return Err("give the servers, the directory of certificates and a timeout in s".into());
    };
    let seconds = seconds.parse().map_err(|_| format!("{seconds:?} is no number of seconds"))?;
    let client = Arc::new(Client::connect(servers, certs)?);

    // `#[tokio::main]` works too, with the features `macros` and `rt-multi-thread`.
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let added = runtime.block_on(add_jobs(client, Duration::from_secs(seconds)));
    println!("{added} jobs added");
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    run(&std::env::args().skip(1).collect::<Vec<_>>())
}

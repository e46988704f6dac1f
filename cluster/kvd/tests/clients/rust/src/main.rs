//! Uses a cluster with the crate etcd-client and its default settings.
//!
//! usage: kvd-clients use|count HOST:PORT,... [CERTS]
//!        kvd-clients bench CLIENTS SECONDS HOST:PORT,...
//!        kvd-clients gets CLIENTS SECONDS HOST:PORT,... VALUE_BYTES
//!
//! The phases and the variables are those of client.py. `bench` measures puts and then gets of 16
//! bytes, and `gets` only gets, of any size.

use std::time::{Duration, Instant};

use etcd_client::{
    Certificate, Client, Compare, CompareOp, ConnectOptions, GetOptions, Identity, TlsOptions, Txn,
    TxnOp,
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Connects with TLS if there are `certs`, and then uses `$TOKEN` or else the client's certificate.
async fn connect(servers: &str, certs: Option<&String>) -> Result<Client> {
    let mut options = ConnectOptions::new();
    let mut scheme = "http";
    if let Some(folder) = certs {
        let read = |name: &str| std::fs::read(format!("{folder}/{name}"));
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read("ca.pem")?));
        let identity = Identity::from_pem(read("client.pem")?, read("client.key")?);
        options = match std::env::var("TOKEN") {
            Ok(token) => options.with_tls(tls).with_user("me", token),
            Err(_) => options.with_tls(tls.identity(identity)),
        };
        scheme = "https";
    }

    let servers: Vec<String> =
        servers.split(',').map(|server| format!("{scheme}://{server}")).collect();
    Ok(Client::connect(servers, Some(options)).await?)
}

/// Makes the common calls once, and checks their answers.
async fn check_common_calls(mut client: Client) -> Result<()> {
    client.put("greeting", "grüezi", None).await?;
    let found = client.get("greeting", None).await?;
    assert_eq!(found.kvs()[0].value(), "grüezi".as_bytes());

    // The transaction creates its key, so its comparison holds only the first time.
    let put = |value: &str| vec![TxnOp::put("{p}a", value, None)];
    for expected in [true, false] {
        let txn = Txn::new()
            .when([Compare::version("{p}a", CompareOp::Equal, 0)])
            .and_then(put("1"))
            .or_else(vec![TxnOp::get("{p}", Some(GetOptions::new().with_prefix()))]);
        let answer = client.txn(txn).await?;
        assert_eq!(answer.succeeded(), expected);
        assert!(answer.header().is_some_and(|header| header.revision() > 1));
    }

    assert!(
        client
            .alarm(etcd_client::AlarmAction::Get, etcd_client::AlarmType::None, None)
            .await?
            .alarms()
            .is_empty()
    );
    assert!(client.status().await?.leader() > 0);
    Ok(())
}

/// Writes numbered keys and prints each outcome, at least 200 times and until `$STOP` exists.
async fn count(mut client: Client) -> Result<()> {
    let run = std::env::var("RUN")?;
    let stop = std::env::var("STOP")?;
    let mut number = 0;
    while number < 200 || !std::fs::exists(&stop)? {
        number += 1;
        match client.put(format!("count/{run}/{number}"), "x", None).await {
            Ok(_) => println!("call {number} ok"),
            Err(problem) => println!("call {number} error {problem}"),
        }
        tokio::time::sleep(Duration::from_millis(40)).await;
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Put,
    Get,
}

/// What the clients of a benchmark send.
#[derive(Clone, Copy)]
struct Load {
    call: Call,
    value_bytes: usize,
}

/// Each client has a connection and a key of its own, and waits for each answer.
async fn bench(clients: usize, seconds: u64, servers: &str, load: Load) -> Result<()> {
    let began = Instant::now();
    let time = Duration::from_secs(seconds);
    let tasks = (0..clients).map(|number| {
        let servers: Vec<&str> = servers.split(',').collect();
        let server = servers[number % servers.len()].to_owned();
        tokio::spawn(measure_latencies(server, number, load, began + time))
    });

    let mut latencies = Vec::new();
    for task in tasks.collect::<Vec<_>>() {
        latencies.extend(task.await??);
    }

    latencies.sort_unstable();
    let percentile_ms = |fraction: f64| {
        latencies[((latencies.len() - 1) as f64 * fraction) as usize].as_secs_f64() * 1e3
    };
    let rate = latencies.len() as f64 / seconds as f64;
    println!(
        "{:?} {clients:4} clients  {rate:.0}/s, p50 {:.2} ms, p99 {:.2} ms",
        load.call,
        percentile_ms(0.5),
        percentile_ms(0.99)
    );
    Ok(())
}

/// Runs one client of the benchmark until `end`. Returns the duration of each call.
async fn measure_latencies(
    server: String,
    number: usize,
    load: Load,
    end: Instant,
) -> Result<Vec<Duration>> {
    let mut client = connect(&server, None).await?;
    let key = format!("bench/{number}");
    let value = "x".repeat(load.value_bytes);
    client.put(key.clone(), value.clone(), None).await?;

    let mut latencies = Vec::new();
    while Instant::now() < end {
        let sent_at = Instant::now();
        match load.call {
            Call::Put => drop(client.put(key.clone(), value.clone(), None).await?),
            Call::Get => drop(client.get(key.clone(), None).await?),
        }
        latencies.push(sent_at.elapsed());
    }
    Ok(latencies)
}

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["use", servers, ..] => check_common_calls(connect(servers, words.get(2)).await?).await,
        ["count", servers, ..] => count(connect(servers, words.get(2)).await?).await,
        ["bench", clients, seconds, servers] => {
            for call in [Call::Put, Call::Get] {
                let load = Load { call, value_bytes: 16 };
                bench(clients.parse()?, seconds.parse()?, servers, load).await?;
            }
            Ok(())
        }
        ["gets", clients, seconds, servers, value_bytes] => {
            let load = Load { call: Call::Get, value_bytes: value_bytes.parse()? };
            bench(clients.parse()?, seconds.parse()?, servers, load).await
        }
        _ => Err("see the top of main.rs".into()),
    }
}

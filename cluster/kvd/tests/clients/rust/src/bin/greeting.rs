//! The example of docs/servers/clients.md. It is here so that it gets compiled.

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};
use std::fs::read;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(read("certs/ca.pem")?))
        .identity(Identity::from_pem(read("certs/client.pem")?, read("certs/client.key")?));
    let servers = ["https://10.0.0.1:7001", "https://10.0.0.2:7001", "https://10.0.0.3:7001"];
    let mut store = Client::connect(servers, Some(ConnectOptions::new().with_tls(tls))).await?;

    store.put("greeting", "hello", None).await?;
    let found = store.get("greeting", None).await?;
    println!("{}", String::from_utf8_lossy(found.kvs()[0].value()));
    Ok(())
}

//! The HTTP server of `lab play`. Each connection carries one request, and gets a task of its own.
//!
//! [`respond`] lists the routes. To run or to save, the page posts a *schedule*: the seed and the
//! faults of a run, in JSON. There is only one [`Playground`], so requests take turns at its lock.

use std::io::Write as _;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use labrt::Mutex;

use super::playground::Playground;
use super::request::{Request, refusal};

/// The maximum number of concurrent requests. Browsers open some connections that they never use.
const MAX_REQUESTS: usize = 32;

/// A client that is silent for this time is dropped.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Answers requests until the process is stopped. `address` is that of the `listener`.
pub(super) fn run(listener: &TcpListener, address: SocketAddr, playground: Playground) {
    let playground = Arc::new(Mutex::new(playground));
    for stream in listener.incoming() {
        let Ok(stream) = stream else { continue };

        // Each request holds one reference to the playground, and so does this function.
        let requests_in_progress = Arc::strong_count(&playground) - 1;
        if requests_in_progress >= MAX_REQUESTS {
            continue;
        }

        let playground = Arc::clone(&playground);
        labrt::spawn_named("request", move || {
            // Errors are ignored, because the browser may close the connection at any time.
            let _ = serve(&stream, address, &playground);
        });
    }
}

/// Answers the one request of a connection.
fn serve(
    mut stream: &TcpStream,
    address: SocketAddr,
    playground: &Mutex<Playground>,
) -> Result<()> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    stream.set_nodelay(true)?; // otherwise the end of a page waits for 40 ms
    let request = Request::read(stream)?;

    let Response { status, content_type, body } = match refusal(&request, address) {
        Some(reason) => Response::error("403 Forbidden", reason.to_owned()),
        None => respond(&request, playground),
    };

    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {content_type}; charset=utf-8\r\nContent-Length: {}\r\n\
         Connection: close\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n\
         Content-Security-Policy: frame-ancestors 'none'\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body.as_bytes()].concat())?;
    Ok(())
}

fn respond(request: &Request, playground: &Mutex<Playground>) -> Response {
    let mut playground = playground.lock();
    match request.route.as_str() {
        "GET /" => match playground.page() {
            Ok(body) => Response { status: "200 OK", content_type: "text/html", body },
            Err(error) => Response::error("500 Failed", format!("{error:#}")),
        },
        "POST /run" => Response::json(playground.run(&request.body)),
        "POST /save" => Response::json(playground.save(&request.body)),
        "POST /build" => Response::json(playground.rebuild().map(|()| "null".to_owned())),
        _ => Response::error("404 Not Found", "there is no such page".to_owned()),
    }
}

struct Response {
    status: &'static str,
    content_type: &'static str,
    body: String,
}

impl Response {
    fn error(status: &'static str, message: String) -> Response {
        Response { status, content_type: "text/plain", body: message }
    }

    fn json(result: Result<String>) -> Response {
        match result {
            Ok(body) => Response { status: "200 OK", content_type: "application/json", body },
            Err(error) => Response::error("422 Refused", format!("{error:#}")),
        }
    }
}

//! labrpc between processes of one machine, over a Unix socket. Each call has its own connection:
//! the request and the end of the stream, then the reply and the end of the stream.
//!
//! A request names its job. The next job in the same folder has a socket of the same name, and must
//! not take the report of an old worker for that of one of its own tasks.

use std::io::{Error, Read as _, Result, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use labrpc::transport::{Answer, Caller, Request, Transport};
use labrpc::{CallError, Server};

/// The longest message, in bytes.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

/// The longest wait for the next bytes of a message.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A request on the wire: the job, the service, the method, and the arguments. It must stay a
/// tuple, because labgob checks the type of each message, and workers of other builds send this.
type Call = (String, String, String, Vec<u8>);

/// Passes the calls of `job` that arrive at the socket `path` to `server`, until the process ends.
pub fn serve(path: &Path, job: String, server: Server) -> Result<()> {
    let listener = UnixListener::bind(path)?;
    labrt::spawn_named("socket", move || {
        for stream in listener.incoming().flatten() {
            dispatch(stream, &job, &server);
        }
    });
    Ok(())
}

/// Reads the request of a new connection, and passes it to `server`. One that is unreadable or
/// belongs to another job gets no reply, so that its worker retries or gives up.
fn dispatch(stream: UnixStream, job: &str, server: &Server) {
    // macOS refuses this if the worker has exited already, and then the read does not block.
    let _ = stream.set_read_timeout(Some(READ_TIMEOUT));
    let Ok(request) = receive(&stream) else { return };
    let Ok((callers_job, service, method, args)) = labgob::decode::<Call>(&request) else { return };
    if callers_job == job {
        server.serve(&service, &method, args, Box::new(WaitingWorker { stream }));
    }
}

/// A worker that waits for its reply.
struct WaitingWorker {
    stream: UnixStream,
}

impl Caller for WaitingWorker {
    fn is_awaited(&self) -> bool {
        true
    }

    fn answer(mut self: Box<Self>, outcome: std::result::Result<Vec<u8>, CallError>) {
        // An error becomes an empty reply, which the worker cannot decode. The write fails if the
        // worker has exited, and then nobody needs the reply.
        let _ = self.stream.write_all(&outcome.unwrap_or_default());
    }
}

/// Calls the coordinator of a job.
pub struct Socket {
    pub path: PathBuf,
    /// The name of the job, which goes into each request.
    pub job: String,
}

impl Transport for Socket {
    fn send(&self, Request { service, method, args, .. }: Request, answer: Answer) {
        let path = self.path.clone();
        let call = (self.job.clone(), service.to_owned(), method.to_owned(), args);

        // A transport must not block, so each call has a task of its own.
        labrt::spawn_named("call", move || {
            answer.give(exchange(&path, &call).map_err(|_| CallError::NoReply))
        });
    }
}

/// Sends `call` over a new connection to the socket `path`, and waits for the reply.
fn exchange(path: &Path, call: &Call) -> Result<Vec<u8>> {
    let mut stream = UnixStream::connect(path)?;
    // This must precede the request, because macOS refuses options for a socket whose other end is
    // closed, even if a reply is waiting in it.
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    stream.write_all(&labgob::encode(call).map_err(Error::other)?)?;
    stream.shutdown(Shutdown::Write)?;
    receive(&stream)
}

/// Reads one message. One that is too long is cut off, and then fails to decode.
fn receive(stream: &UnixStream) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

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

use labrpc::{Answer, CallError, Caller, Request, Server, Transport};

/// The longest message, in bytes.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

/// The longest wait for the next bytes of a message.
const READ_TIME: Duration = Duration::from_secs(5);

/// A request: the job, the service, the method, and the arguments.
type Call = (String, String, String, Vec<u8>);

/// Passes the calls of `job` that arrive at the socket `path` to `server`, until the process ends.
pub fn serve(path: &Path, job: String, server: Server) -> Result<()> {
    let listener = UnixListener::bind(path)?;
    labrt::spawn_named("socket", move || {
        loop {
            // A call that fails here gets no reply, and the worker repeats it.
            if let Ok((stream, _)) = listener.accept()
                && let Ok(request) = receive(&stream)
                && let Ok((named, service, method, args)) = labgob::decode::<Call>(&request)
                && named == job
            {
                server.serve(&service, &method, args, Box::new(Waiting(stream)));
            }
        }
    });
    Ok(())
}

/// A worker that waits for its reply.
struct Waiting(UnixStream);

impl Caller for Waiting {
    fn is_awaited(&self) -> bool {
        true
    }

    fn answer(mut self: Box<Self>, outcome: std::result::Result<Vec<u8>, CallError>) {
        let _ = self.0.write_all(&outcome.unwrap_or_default()); // the worker may have ended
    }
}

/// Calls the coordinator of a job.
pub struct Socket {
    pub path: PathBuf,
    pub job: String,
}

impl Transport for Socket {
    fn send(&self, Request { service, method, args, .. }: Request, answer: Answer) {
        let (path, job) = (self.path.clone(), self.job.clone());
        let call = move || {
            let request =
                labgob::encode::<Call>(&(job, service.to_owned(), method.to_owned(), args));
            let mut stream = UnixStream::connect(path)?;
            stream.write_all(&request.map_err(Error::other)?)?;
            stream.shutdown(Shutdown::Write)?;
            receive(&stream)
        };
        labrt::spawn_named("call", || answer.give(call().map_err(|_| CallError::NoReply)));
    }
}

fn receive(stream: &UnixStream) -> Result<Vec<u8>> {
    stream.set_read_timeout(Some(READ_TIME))?;
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

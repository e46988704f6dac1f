//! Serves `etcdctl snapshot save`, the only call whose answer is a stream of messages.
//!
//! The backend blocks while it produces a backup, so it runs on a thread of its own. A channel with
//! room for one part connects it to HTTP/2, so it never gets far ahead of a slow client.

use std::future::{Ready, ready};
use std::sync::Arc;

use hyper::body::Incoming;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::server::{Grpc, ServerStreamingService};
use tonic_prost::ProstCodec;

use super::{CALL_BYTES, Connection};
use crate::messages::{SnapshotRequest, SnapshotResponse};
use crate::progress::{OpenCall, Progress};
use crate::{Backend, Share, no_room};

/// The memory of a backup on its way to the client, in bytes.
const BACKUP_BYTES: usize = 20 << 20;

/// A part of a backup, or the error that ends it.
type Part = Result<SnapshotResponse, Status>;

impl<B: Backend> Connection<B> {
    /// Authenticates the client, and streams a backup to it.
    pub(crate) async fn back_up(&self, request: http::Request<Incoming>) -> http::Response<Body> {
        let authenticated = self.authenticate(request.headers());
        if let Err(refused) = authenticated.and_then(|()| self.role.require_operator("a backup")) {
            return refused.into_http();
        }
        let codec = ProstCodec::<SnapshotResponse, SnapshotRequest>::default();
        let mut grpc = Grpc::new(codec).max_decoding_message_size(CALL_BYTES);
        grpc.server_streaming(self, request).await
    }

    /// Starts the thread that produces a backup, and returns the stream of its parts.
    fn spawn_backup(&self) -> Result<ReceiverStream<Part>, Status> {
        let Ok(permit) = Arc::clone(&self.backups).try_acquire_owned() else {
            return Err(Status::unavailable("kvd: too many backups are waiting: try again"));
        };

        let (parts, receiver) = mpsc::channel(1);
        let sender = PartSender {
            progress: Arc::clone(&self.progress),
            parts,
            share: self.limits.budget.share(),
        };
        let backend = Arc::clone(&self.backend);
        let produce = move || {
            // Until it ends, the thread counts towards the limit of backups and as an open call.
            let _guards = (permit, OpenCall::new(&sender.progress));
            let is_awaited = || !sender.parts.is_closed();
            backend.back_up(&is_awaited, &mut |part| sender.send(part));
        };

        match std::thread::Builder::new().name("grpc-backup".to_owned()).spawn(produce) {
            Ok(_) => Ok(ReceiverStream::new(receiver)),
            Err(problem) => Err(Status::unavailable(format!("kvd: {problem}"))),
        }
    }
}

/// tonic calls this once it has decoded the request.
impl<B: Backend> ServerStreamingService<SnapshotRequest> for &Connection<B> {
    type Response = SnapshotResponse;
    type ResponseStream = ReceiverStream<Part>;
    type Future = Ready<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, _: tonic::Request<SnapshotRequest>) -> Self::Future {
        ready(self.spawn_backup().map(tonic::Response::new))
    }
}

/// The backup thread's end of the stream.
struct PartSender {
    progress: Arc<Progress>,
    parts: mpsc::Sender<Part>,
    /// The backup's share of the memory budget of all connections.
    share: Share,
}

impl PartSender {
    /// Blocks until the channel has taken `part`. Returns whether the backup should continue.
    fn send(&self, part: Part) -> bool {
        // The part counts as an unread answer, so a client that stops reading is disconnected.
        let _unread = OpenCall::new(&self.progress).answered();

        // The share grows only now, so that a waiting backup takes no memory from others.
        if part.is_ok() && !self.share.grow_to(BACKUP_BYTES) {
            let _ = self.parts.blocking_send(Err(no_room())); // the client may have left
            return false;
        }
        self.parts.blocking_send(part).is_ok()
    }
}

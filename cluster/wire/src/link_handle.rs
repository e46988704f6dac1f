//! The handle through which an endpoint and its client ends own a link.

use std::ops::Deref;
use std::sync::Arc;

use labrpc::transport::{Answer, Request, Transport};

use crate::link::Link;

/// Stops the link when its last user is gone. Counting references to the link itself would not do,
/// because the link's own thread holds one.
pub(crate) struct LinkHandle(Arc<Link>);

impl LinkHandle {
    pub(crate) fn new(link: Arc<Link>) -> Arc<LinkHandle> {
        Arc::new(LinkHandle(link))
    }
}

impl Deref for LinkHandle {
    type Target = Arc<Link>;

    fn deref(&self) -> &Arc<Link> {
        &self.0
    }
}

impl Transport for LinkHandle {
    fn send(&self, request: Request, answer: Answer) {
        self.0.send(request, answer);
    }

    fn server_id(&self) -> Option<u32> {
        self.0.server_id()
    }
}

impl Drop for LinkHandle {
    fn drop(&mut self) {
        self.0.retire();
    }
}

//! A link, as its endpoint and its client ends hold it.

use std::ops::Deref;
use std::sync::Arc;

use labrpc::{Answer, Request, Transport};

use crate::link::Link;

/// The thread of a link owns the link, too. So the link must be stopped when its last user is gone.
pub(crate) struct Held(Arc<Link>);

impl Held {
    pub(crate) fn new(link: Arc<Link>) -> Arc<Held> {
        Arc::new(Held(link))
    }
}

impl Deref for Held {
    type Target = Arc<Link>;

    fn deref(&self) -> &Arc<Link> {
        &self.0
    }
}

impl Transport for Held {
    fn send(&self, request: Request, answer: Answer) {
        self.0.send(request, answer);
    }

    fn server_id(&self) -> Option<u32> {
        self.0.server_id()
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.retire();
    }
}

//! Old names and paths, which keep programs of earlier releases compiling. You can skip this file.

use crate::{Rsm, StateMachine, SubmitFailure};

#[doc(hidden)] // paths at the root of the crate
pub use crate::typed::{Accepts, Query, Request};

#[doc(hidden)]
impl<M: StateMachine> Rsm<M> {
    #[deprecated(note = "use `submit_for_client`")]
    pub fn submit_for_client_in_order(
        &self,
        request: M::Request,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        self.submit_for_client(request, then);
    }
}

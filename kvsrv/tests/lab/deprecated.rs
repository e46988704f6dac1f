//! In release 0.1.11, `set_up` took a flag instead of a [`Network`]. It still accepts one, so that
//! tests that you wrote then still compile.

use crate::harness::Network;

impl From<bool> for Network {
    fn from(is_reliable: bool) -> Network {
        if is_reliable { Network::Reliable } else { Network::Unreliable }
    }
}

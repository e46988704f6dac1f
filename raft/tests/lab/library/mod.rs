//! Tests that handouts leave out, because they demand more than the lab's guide does, or test the
//! reports of other tests.

mod emptied_disk;
mod limits;
mod oracle;
mod reports;
mod returning;
mod transfer;
mod uptime;

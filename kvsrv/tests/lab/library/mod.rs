//! Tests that handouts leave out, because they demand more than the lab's guide does, or test the
//! reports of other tests.

mod lock_hints;
mod lock_late_put;
mod lock_reentry;
mod reports;

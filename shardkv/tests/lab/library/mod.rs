//! Tests that handouts leave out, because they demand more than the lab's guide does, or test the
//! reports of other tests.

mod cut_off_5a;
mod faults_5c;
mod freed_5b;
mod internals;
mod late_requests_5c;
mod misuse_5a;
mod operators_5b;
mod reports;
mod store_5a;

//! Tests that handouts leave out, because they demand more than the lab's guide does.

mod callers_4a;
mod direct;
mod limit_4c;

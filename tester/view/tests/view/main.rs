//! The columns and the page of a run: compared with recorded output, and opened in a browser.
//!
//! `recorded`, `page` and `story` have the tests. `synthetic` builds their traces, `runs` has those
//! that several tests share, and `browser` opens their pages.

mod browser;
mod page;
mod recorded;
mod runs;
mod story;
mod synthetic;

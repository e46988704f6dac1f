//! The columns and the page of a run: as recorded, and in a browser.

mod page;
mod recorded;
mod synthetic;

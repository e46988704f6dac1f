//! Handouts as they are written: their files, their repository and their documents.

mod entries;
mod git;
mod learner;
mod machines;
mod pages;
mod plans;
mod project;
mod selection;
mod strays;

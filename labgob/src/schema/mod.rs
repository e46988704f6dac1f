//! What labgob knows about types. **You can skip this folder** if you want to see how values become
//! bytes: the codec is in the files beside it, and the labs need nothing else.
//!
//! The format stores no field names, so bytes that are read as the wrong type can still give a
//! value. The code here prevents that, and lets a type grow while its old values stay readable.
//! For an ordinary value, the codec asks it only for the type's fingerprint.
//!
//! | module | job |
//! |---|---|
//! | [`fingerprint`] | the four bytes that identify a type, and precede each value |
//! | [`type_info`], [`type_cache`] | the facts about each type, which are computed once |
//! | [`trace`] | finds the structure of a type, by running its `Deserialize` |
//! | [`round_trip`] | checks that a type reads back what it writes |
//! | [`evolution`] | reads and writes the older definitions of a type |
//! | [`made_up`] | catches a type's panic at a value that we have made up |
//! | [`names`] | the names of types, fields and variants |
//!
//! Fingerprints are stored data, so no change here may alter one.

pub(crate) mod evolution;
pub(crate) mod fingerprint;
pub(crate) mod made_up;
pub(crate) mod names;
pub(crate) mod round_trip;
pub(crate) mod trace;
pub(crate) mod type_cache;
pub(crate) mod type_info;

//! The input of a run besides its seed, such as a schedule of faults.

use serde::Deserialize;

/// The fields that every input file has: the test to which it belongs, and the seed.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[non_exhaustive]
pub struct InputHead {
    /// Package of the test; may be empty.
    #[serde(default)]
    pub package: String,
    /// Name of the test. If it is empty, the input applies to any test.
    #[serde(default)]
    pub test: String,
    pub seed: u64,
    /// The planted bug with which the run was made, if any.
    #[serde(default)]
    pub bug: Option<String>,
}

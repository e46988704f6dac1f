//! Tells one build of a service from another, without any help from its author.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

/// The checksum of the running program. If that cannot be read, this process is a build of its own.
static PROGRAM: LazyLock<u32> =
    LazyLock::new(|| checksum_of_program().unwrap_or_else(|_| labrt::random_u64() as u32));

/// Identifies a build. It is only ever tested for equality, so its computation may change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct BuildId(pub(super) u32);

impl BuildId {
    /// The running build of the machine `M`. The type counts too, because the builds in a test are
    /// types in one program. A simulation must not depend on the program's bytes.
    pub(super) fn of<M>() -> BuildId {
        let program = if labrt::is_simulated() { 0 } else { *PROGRAM };
        BuildId(program ^ crc32fast::hash(std::any::type_name::<M>().as_bytes()))
    }
}

fn checksum_of_program() -> io::Result<u32> {
    let mut program = BufReader::with_capacity(1 << 16, File::open(std::env::current_exe()?)?);
    let mut checksum = crc32fast::Hasher::new();
    while !program.fill_buf()?.is_empty() {
        checksum.update(program.buffer());
        program.consume(program.buffer().len());
    }
    Ok(checksum.finalize())
}

//! Seeds that nobody can know before the staff publishes the key.
//!
//! The seed of run `n` of a test is the first eight bytes, big-endian, of
//! `HMAC-SHA256(key, "package/test/n")`. All submissions get the same seeds. Once the key is
//! published, `lab seeds` prints them, and every graded run can be repeated.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use hmac_sha256::HMAC;

/// The minimum length of a key. A shorter one could be found by brute force.
const MIN_KEY_BYTES: usize = 16;

/// The bytes that some editors put at the start of a file in UTF-8 or UTF-16.
const BYTE_ORDER_MARKS: [&[u8]; 3] = [b"\xEF\xBB\xBF", b"\xFF\xFE", b"\xFE\xFF"];

/// The secret key from which a course derives its grading seeds.
pub struct Key(Vec<u8>);

impl Key {
    /// Reads the key that `--secret @FILE` names. Surrounding white space is ignored. A byte order
    /// mark only gets a warning, because a class may have been graded with it.
    pub fn read(text: &str) -> Result<Key> {
        let Some(path) = text.strip_prefix('@') else {
            bail!(
                "--secret: pass the key in a file, as @FILE, because other users can see command \
                 lines"
            );
        };

        let key = std::fs::read(Path::new(path)).with_context(|| format!("cannot read {path}"))?;
        let key = key.trim_ascii().to_vec();
        if key.len() < MIN_KEY_BYTES {
            bail!(
                "{path}: a key needs at least {MIN_KEY_BYTES} bytes; create one in a new file with \
                 (umask 077 && set -C && openssl rand -hex 32 >FILE)"
            );
        }

        if BYTE_ORDER_MARKS.iter().any(|mark| key.starts_with(mark)) {
            eprintln!(
                "warning: {path} begins with a byte order mark, which counts as part of the key \
                 and changes all seeds. If a class was graded with this file, keep and publish it \
                 as it is; otherwise save it as plain ASCII"
            );
        }
        Ok(Key(key))
    }

    /// The seed of run `number`, from 1, of a test.
    pub fn seed(&self, package: &str, test: &str, number: u64) -> u64 {
        let bytes = HMAC::mac(format!("{package}/{test}/{number}"), &self.0);
        u64::from_be_bytes(bytes[..8].try_into().expect("the hash has 32 bytes"))
    }
}

/// `lab seeds`: prints the seeds of the graded runs of a test.
#[derive(clap::Args)]
pub struct SeedsArgs {
    /// The key, in a file: @FILE
    #[arg(long, value_name = "@FILE")]
    secret: String,
    /// The package of the test, such as raft
    #[arg(long)]
    package: String,
    /// The name of the test
    #[arg(long)]
    test: String,
    /// The number of seeds
    #[arg(long, default_value = "100")]
    runs: u64,
}

/// Executes the command.
pub fn print(args: &SeedsArgs) -> Result<()> {
    let key = Key::read(&args.secret)?;
    for number in 1..=args.runs {
        println!("{number} {}", key.seed(&args.package, &args.test, number));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_depend_on_key_test_and_number_only() {
        let key = |text: &str| Key(text.as_bytes().to_vec());
        let seed = key("0123456789abcdef").seed("raft", "initial_election_3a", 1);
        // From: printf raft/initial_election_3a/1 | openssl dgst -sha256 -hmac 0123456789abcdef
        assert_eq!(format!("{seed:016x}"), "f2bd96c5d0ca3425");
        let others = [
            key("0123456789abcdeg").seed("raft", "initial_election_3a", 1),
            key("0123456789abcdef").seed("raft", "initial_election_3a", 2),
            key("0123456789abcdef").seed("raft", "re_election_3a", 1),
        ];
        assert!(!others.contains(&seed));
    }

    #[test]
    fn a_key_must_come_from_a_file_and_be_long_enough() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("key");
        let read = |key: &str| {
            std::fs::write(&path, key).unwrap();
            Key::read(&format!("@{}", path.display()))
        };
        assert_eq!(read("0123456789abcdef\n").unwrap().0, b"0123456789abcdef");
        assert!(read("0123").is_err());
        assert!(Key::read("0123456789abcdef").is_err());
    }
}

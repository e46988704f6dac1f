//! Protects a short value on the disk, such as the header, with a leading CRC-32 (little-endian).

use super::CorruptState;

const CHECKSUM_BYTES: usize = size_of::<u32>();

/// The initial size of the buffer for a header or a snapshot's metadata, which are both short.
const METADATA_CAPACITY: usize = 64;

/// Returns a checksum, followed by the bytes that `encode` appends.
pub(super) fn encode_with_checksum(
    encode: impl FnOnce(&mut Vec<u8>) -> Result<(), labgob::Error>,
) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(METADATA_CAPACITY);
    bytes.extend_from_slice(&[0; CHECKSUM_BYTES]);
    encode(&mut bytes).expect("Raft's own types can be encoded");

    let checksum = crc32fast::hash(&bytes[CHECKSUM_BYTES..]);
    bytes[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

/// Reverses [`encode_with_checksum`]. `part` says in error messages what the bytes are.
pub(super) fn decode_checked<T>(
    part: &str,
    bytes: &[u8],
    decode: impl FnOnce(&[u8]) -> Result<T, labgob::Error>,
) -> Result<T, CorruptState> {
    let part = part.to_owned();
    let Some((checksum, value)) = bytes.split_first_chunk::<CHECKSUM_BYTES>() else {
        let problem = format!("it has only {} bytes", bytes.len());
        return Err(CorruptState::Damaged { part, problem });
    };
    if crc32fast::hash(value) != u32::from_le_bytes(*checksum) {
        let problem = "its checksum does not match".to_owned();
        return Err(CorruptState::Damaged { part, problem });
    }

    // The bytes are intact, so if they cannot be decoded, another build has written them.
    decode(value).map_err(|error| CorruptState::OtherBuild { part, problem: error.to_string() })
}

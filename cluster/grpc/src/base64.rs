//! Base64, in which JSON carries keys and values. Four characters encode a *group* of three bytes.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::{PAD_INDIFFERENT, URL_SAFE_NO_PAD};

// Vector instructions are several times faster, but the crate has them only for two architectures.
cfg_select! {
    any(target_arch = "x86_64", target_arch = "aarch64") => {
        static STANDARD: LazyLock<base64::engine::Simd> =
            LazyLock::new(|| base64::engine::Simd::standard(PAD_INDIFFERENT));
    }
    _ => {
        static STANDARD: LazyLock<base64::engine::GeneralPurpose> = LazyLock::new(|| {
            base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, PAD_INDIFFERENT)
        });
    }
}

/// The number of characters that encode this many bytes, including the padding.
pub(crate) fn encoded_len(bytes: usize) -> usize {
    bytes.div_ceil(3) * 4
}

/// The number of bytes in the fewest whole groups that have at least this many characters.
pub(crate) fn whole_groups(characters: usize) -> usize {
    characters.div_ceil(4) * 3
}

pub(crate) fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Encodes `bytes` at the end of `text`.
pub(crate) fn append(bytes: &[u8], text: &mut Vec<u8>) {
    let start = text.len();
    text.resize(start + encoded_len(bytes.len()), 0);
    STANDARD.encode_slice(bytes, &mut text[start..]).expect("the text has been given room");
}

/// Decodes either alphabet, with or without padding.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let unpadded = text.trim_end_matches('=');
    STANDARD.decode(unpadded).or_else(|_| URL_SAFE_NO_PAD.decode(unpadded)).ok()
}

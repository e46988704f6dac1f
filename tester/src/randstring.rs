//! Random names and texts.

/// `n` random characters of the URL-safe base64 alphabet. They depend on the seed of the run.
pub fn randstring(n: usize) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    const BITS_PER_CHAR: usize = 6;
    const CHARS_PER_DRAW: usize = 64 / BITS_PER_CHAR;

    let mut text = Vec::with_capacity(n.next_multiple_of(CHARS_PER_DRAW));
    while text.len() < n {
        let bits = labrt::random_u64();
        let characters: [u8; CHARS_PER_DRAW] = std::array::from_fn(|position| {
            ALPHABET[(bits >> (BITS_PER_CHAR * position)) as usize % ALPHABET.len()]
        });
        text.extend_from_slice(&characters);
    }
    text.truncate(n);
    String::from_utf8(text).expect("the alphabet is ASCII")
}

/// A random text of at most `max_chars` characters, for a key or a value. It may be empty, and it
/// often has the characters that a home-made format uses as separators, quotes or escapes.
#[doc(hidden)]
pub fn any_text(max_chars: usize) -> String {
    const CHARACTERS: [char; 24] = [
        'a', 'A', 'b', '0', '1', ' ', ' ', '\t', '\n', '\r', '\0', ',', ';', ':', '=', '|', '/',
        '-', '"', '\'', '\\', '{', 'é', '🦀',
    ];

    let length = labrt::random_range(0..=max_chars);
    (0..length).map(|_| CHARACTERS[labrt::random_range(0..CHARACTERS.len())]).collect()
}

//! The glob patterns of KEYS and SCAN: `*`, `?`, `[a-c]`, `[^a]`, and `\` to escape a character.
//!
//! A matcher that backtracks takes the product of the lengths of pattern and key, which is minutes
//! for a reply full of long keys. This one reads each byte of a key once, and follows all ways to
//! match at the same time (the *shift-and* algorithm). An *element* is a part of the pattern that
//! matches one byte, and bit `n` of a set of [`States`] means that the first `n` elements can match
//! the bytes so far:
//!
//! ```text
//!   pattern *ab     after "":  {0}     "a":  {0, 1}     "aa":  {0, 1}     "aab":  {0, 2}
//! ```
//! The sets have a fixed size, which limits the pattern. Its literal prefix does not count.

/// The longest pattern in bytes, from its first special character on.
const MAX_BYTES: usize = 255;

/// One bit for each number of elements from 0 to [`MAX_BYTES`], with the lowest bits first.
type States = [u128; 2];

/// A pattern that is within the limit.
pub(super) struct Pattern {
    bytes: Vec<u8>,
    prefix_length: usize,
}

impl Pattern {
    /// # Errors
    /// If the pattern is too long. The error is a message for the client.
    pub(super) fn new(bytes: &[u8]) -> Result<Pattern, String> {
        let prefix_length = bytes.iter().take_while(|byte| !b"*?[\\".contains(byte)).count();
        let length = bytes.len() - prefix_length;
        if length > MAX_BYTES {
            return Err(format!(
                "the pattern has {length} bytes from its first special character on, more than \
                 {MAX_BYTES}: use a shorter one, and filter the keys in the client"
            ));
        }
        Ok(Pattern { bytes: bytes.to_vec(), prefix_length })
    }

    /// The bytes with which each matching text begins.
    pub(super) fn prefix(&self) -> &[u8] {
        &self.bytes[..self.prefix_length]
    }

    /// Builds the tables for matching. They take 8 KiB, so a waiting command does not hold them.
    pub(super) fn matcher(&self) -> Matcher<'_> {
        let mut matcher = Matcher {
            prefix: self.prefix(),
            advancing: [States::default(); 256],
            staying: States::default(),
            element_count: 0,
        };

        let mut rest = &self.bytes[self.prefix_length..];
        while !rest.is_empty() {
            let state = matcher.element_count;
            if let [b'*', after @ ..] = rest {
                insert(&mut matcher.staying, state);
                rest = after;
                continue;
            }

            let (accepted, after) = parse_element(rest);
            for (states, is_accepted) in matcher.advancing.iter_mut().zip(accepted) {
                if is_accepted {
                    insert(states, state);
                }
            }
            matcher.element_count += 1;
            rest = after;
        }
        matcher
    }
}

/// A pattern that is prepared for matching many texts.
pub(super) struct Matcher<'a> {
    prefix: &'a [u8],
    /// For each byte, the states whose next element accepts it.
    advancing: [States; 256],
    /// The states at a `*`, which any byte leaves in place.
    staying: States,
    element_count: u32,
}

impl Matcher<'_> {
    /// Whether the whole text matches. The time is proportional to its length.
    pub(super) fn matches(&self, text: &[u8]) -> bool {
        let Some(text) = text.strip_prefix(self.prefix) else { return false };

        let [staying_low, staying_high] = self.staying;
        let [mut low, mut high]: States = [1, 0];
        for byte in text {
            let [advancing_low, advancing_high] = self.advancing[usize::from(*byte)];
            let carry = (low & advancing_low) >> (u128::BITS - 1);
            low = ((low & advancing_low) << 1) | (low & staying_low);
            high = ((high & advancing_high) << 1) | (high & staying_high) | carry;
        }
        contains([low, high], self.element_count)
    }
}

fn insert(states: &mut States, state: u32) {
    states[(state / u128::BITS) as usize] |= 1 << (state % u128::BITS);
}

fn contains(states: States, state: u32) -> bool {
    states[(state / u128::BITS) as usize] & (1 << (state % u128::BITS)) != 0
}

/// For each byte, whether an element accepts it.
type Accepted = [bool; 256];

/// Parses the first element of `pattern`, and returns it with the rest of the pattern.
fn parse_element(pattern: &[u8]) -> (Accepted, &[u8]) {
    let mut accepted = [false; 256];
    match pattern {
        [] => (accepted, pattern),
        [b'?', rest @ ..] => ([true; 256], rest),
        [b'[', b'^', rest @ ..] => {
            let (excluded, rest) = parse_class(rest);
            (excluded.map(|is_excluded| !is_excluded), rest)
        }
        [b'[', rest @ ..] => parse_class(rest),
        [b'\\', letter, rest @ ..] | [letter, rest @ ..] => {
            accepted[usize::from(*letter)] = true;
            (accepted, rest)
        }
    }
}

/// Like `parse_element`, for the character class after a `[`. Without a closing `]`, the class
/// extends to the end of the pattern.
fn parse_class(mut pattern: &[u8]) -> (Accepted, &[u8]) {
    let mut accepted = [false; 256];
    loop {
        let (from, to, rest) = match pattern {
            [] => return (accepted, pattern),
            [b']', rest @ ..] => return (accepted, rest),
            [b'\\', letter, rest @ ..] => (letter, letter, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [letter, rest @ ..] => (letter, letter, rest),
        };
        accepted[usize::from(*from)..=usize::from(*to)].fill(true);
        pattern = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, text: &str) -> bool {
        Pattern::new(pattern.as_bytes()).unwrap().matcher().matches(text.as_bytes())
    }

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("*", "", true),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*o*", "hello world", true),
            ("h**o", "ho", true),
            ("h*x", "hello", false),
            ("h[ae]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[^e]llo", "hallo", true),
            ("h[b-a]llo", "hallo", true),
            (r"h\*", "h*", true),
            (r"h\*", "hx", false),
            ("[abc", "b", true),
            ("a", "ab", false),
            ("*ab", "aab", true),
            ("*ab", "aba", false),
            ("*a*b*c", "xxaxxbxxbc", true),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }

    /// The states of the longer patterns span both halves of a set.
    #[test]
    fn patterns_of_every_permitted_length_count_their_elements() {
        for length in 1..=MAX_BYTES {
            let text = "a".repeat(length);
            let exact = "?".repeat(length);
            assert!(matches(&exact, &text), "{length}");
            assert!(!matches(&exact, &text[1..]), "{length}");
            assert!(!matches(&exact, &format!("{text}a")), "{length}");

            let at_least = format!("{}*", &exact[1..]);
            assert!(matches(&at_least, &format!("{text}a")), "{length}");
        }
    }

    #[test]
    fn the_limit_does_not_count_the_prefix() {
        let prefix = "user:".repeat(1000);
        let longest = format!("{prefix}{}", "*".repeat(MAX_BYTES));
        assert_eq!(Pattern::new(longest.as_bytes()).unwrap().prefix(), prefix.as_bytes());
        assert!(matches(&longest, &format!("{prefix}7")));
        assert!(Pattern::new(format!("{longest}x").as_bytes()).is_err());
    }
}

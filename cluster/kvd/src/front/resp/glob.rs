//! The glob patterns of KEYS and SCAN: `*`, `?`, `[a-c]`, `[^a]`, and `\` to escape a character.

/// Whether the whole text matches. The time is at most proportional to the product of both lengths.
pub(super) fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // The pattern after the last `*`, and the text that this `*` has not consumed. After a
    // mismatch, matching resumes there, with the `*` consuming one more byte.
    let mut last_star: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            pattern = rest;
            last_star = Some((pattern, text));
            continue;
        }

        let [byte, after @ ..] = text else { return pattern.is_empty() };
        if let Some(rest) = match_element(pattern, *byte) {
            (pattern, text) = (rest, after);
        } else {
            let Some((after_star, [_, shorter @ ..])) = last_star else { return false };
            last_star = Some((after_star, shorter));
            (pattern, text) = (after_star, shorter);
        }
    }
}

/// If the first element of `pattern` matches `byte`, returns the rest of the pattern.
fn match_element(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', rest @ ..] => match_class(rest, byte),
        [b'\\', letter, rest @ ..] | [letter, rest @ ..] => (*letter == byte).then_some(rest),
    }
}

/// Like `match_element`, for the character class after a `[`. Without a closing `]`, the class
/// extends to the end of the pattern.
fn match_class(mut pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let is_inverted = pattern.first() == Some(&b'^');
    if is_inverted {
        pattern = &pattern[1..];
    }

    let mut is_in_class = false;
    loop {
        let (from, to, rest) = match pattern {
            [] => break,
            [b']', rest @ ..] => {
                pattern = rest;
                break;
            }
            [b'\\', letter, rest @ ..] => (letter, letter, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [letter, rest @ ..] => (letter, letter, rest),
        };
        is_in_class |= (*from..=*to).contains(&byte);
        pattern = rest;
    }
    (is_in_class != is_inverted).then_some(pattern)
}

/// The bytes with which each matching text begins.
pub(super) fn prefix(pattern: &[u8]) -> Vec<u8> {
    pattern.iter().take_while(|byte| !b"*?[\\".contains(byte)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*o*", "hello world", true),
            ("h*x", "hello", false),
            ("h[ae]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[b-a]llo", "hallo", true),
            (r"h\*", "h*", true),
            (r"h\*", "hx", false),
            ("[abc", "b", true),
            ("a", "ab", false),
            ("*a*b*c", "xxaxxbxxbc", true),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let slow = ["*a".repeat(50), "b".to_owned()].concat();
        assert!(!matches(slow.as_bytes(), "a".repeat(2000).as_bytes()));
    }

    #[test]
    fn the_prefix_ends_at_the_first_wildcard() {
        assert_eq!(prefix(b"user:*"), b"user:");
    }
}

//! Makes the texts of a run fit for a report: safe to print, and short.

/// The text with escaped control characters, and with spaces instead of line feeds. Users' keys,
/// values and titles must not be able to control the terminal or forge a line.
pub fn one_line(text: &str) -> String {
    escaped(text).replace('\n', " ")
}

/// Like [`one_line`], for a text that may have several lines.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            // These are not control characters, but they break a line or reverse the text.
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => safe.extend(c.escape_default()),
            c if c.is_control() && c != '\n' => safe.extend(c.escape_default()),
            c => safe.push(c),
        }
    }
    safe
}

/// The beginning and the end of a message, so that a request and its reply fit into one step. The
/// long field is mostly a value or a list of entries, and numbers come before and after it.
pub(crate) fn shortened(message: &str) -> String {
    const HEAD: usize = 88;
    const TAIL: usize = 30;
    if message.len() <= HEAD + TAIL {
        return message.to_owned();
    }
    // The session of a call to a service on rsm says less than its request.
    if let Some((before, rest)) = message.split_once("{id: {session: ")
        && let Some((_, after)) = rest.split_once("}, ")
    {
        return shortened(&format!("{before}{{…, {after}"));
    }
    let head = &message[..message.floor_char_boundary(HEAD)];
    let tail = &message[message.floor_char_boundary(message.len() - TAIL)..];
    // Cut between two fields, unless that loses most of a long value.
    let fields = head.rsplit_once(", ").filter(|(_, cut)| cut.len() < TAIL);
    let head = fields.map_or(head, |(fields, _)| &head[..=fields.len()]);
    let tail = tail.split_once(", ").map_or(tail, |(_, fields)| fields).trim_start_matches("…, ");
    let (closed, opened) = unmatched_brackets(&message[head.len()..message.len() - tail.len()]);
    let comma = if closed.is_empty() { "" } else { "," };
    // Without a second ellipsis, what remains of an inner value would look like all of it.
    let gap = if opened.is_empty() { "" } else { "…, " };
    format!("{head} …{closed}{comma} {opened}{gap}{tail}")
}

/// The brackets that `text` closes without having opened them, and those that it leaves open.
fn unmatched_brackets(text: &str) -> (String, String) {
    let (mut closed, mut opened) = (String::new(), String::new());
    for character in text.chars() {
        match character {
            '{' | '[' | '(' => opened.push(character),
            '}' | ']' | ')' if opened.pop().is_none() => closed.push(character),
            _ => {}
        }
    }
    (closed, opened)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(one_line("put(k\x1b[2K, a\n  0.1 b\r)"), r"put(k\u{1b}[2K, a   0.1 b\r)");
    }

    #[test]
    fn a_shortened_message_keeps_its_brackets_balanced() {
        let entries = ["{term: 1, command: 123456}"; 9].join(", ");
        let short =
            shortened(&format!("{{term: 1, entries: [{entries}], commit: 123456789012345}}"));
        assert!(short.ends_with(" …}], commit: 123456789012345}"), "{short}");
        let count = |brackets: [char; 2]| short.matches(brackets).count();
        assert_eq!(count(['{', '[']), count(['}', ']']), "{short}");
    }

    #[test]
    fn an_inner_value_shows_that_it_has_lost_fields() {
        let (text, recent) = ("v".repeat(100), "7".repeat(40));
        let short = shortened(&format!("{{text: {text}, table: {{new: {recent}, old: 0}}}}"));
        assert!(short.ends_with(" {…, old: 0}}"), "{short}");
    }

    #[test]
    fn a_long_request_loses_its_session_first() {
        let request = format!("request: Install(1, 79, {:?})}}", "v".repeat(60));
        let call = format!("Call {{id: {{session: 11818926340275400983, number: 116}}, {request}");
        assert_eq!(shortened(&call), format!("Call {{…, {request}"));
    }
}

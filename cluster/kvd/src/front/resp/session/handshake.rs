//! The commands with which a Redis client introduces itself: HELLO, AUTH and CLIENT.
//!
//! kvd has no users, so the password is the server's token. `args` are the words after a command's
//! name. A returned error is sent with the prefix `-ERR`, so errors that need another prefix, such
//! as `-WRONGPASS`, are written directly to `output`.

use super::{CommandResult, NOAUTH, Session};
use crate::front::protocol::Context;
use crate::front::resp::server_info;
use crate::front::resp::writer::Writer;

/// The longest name of a client or of its library, in bytes.
const MAX_NAME_BYTES: usize = 1024;

impl Session {
    /// Answers CLIENT. `args` begin with the subcommand.
    pub(super) fn client(
        &mut self,
        args: &[&[u8]],
        output: &mut Writer,
        context: &Context<'_>,
    ) -> CommandResult {
        let id = context.connection_id.serial;
        let Session { name, library, library_version, .. } = self;
        match (args[0].to_ascii_uppercase().as_slice(), &args[1..]) {
            (b"SETNAME", [text]) => set_name(name, text, output)?,
            (b"SETINFO", [keyword, text]) if keyword.eq_ignore_ascii_case(b"LIB-NAME") => {
                set_name(library, text, output)?;
            }
            (b"SETINFO", [keyword, text]) if keyword.eq_ignore_ascii_case(b"LIB-VER") => {
                set_name(library_version, text, output)?;
            }
            (b"ID", []) => output.number(id as i64),
            (b"GETNAME", []) => output.value((!name.is_empty()).then(|| name.as_bytes().into())),
            (b"INFO", []) => output.text(&format!(
                "id={id} name={name} db=0 user=default resp={} lib-name={library} \
                 lib-ver={library_version}\n",
                if self.is_v3 { 3 } else { 2 }
            )),
            _ => {
                return Err(
                    "CLIENT supports only ID, INFO, GETNAME, SETNAME and SETINFO".to_owned()
                );
            }
        }
        Ok(())
    }

    /// `HELLO [version [AUTH user token] [SETNAME name]]`
    pub(super) fn hello(
        &mut self,
        args: &[&[u8]],
        output: &mut Writer,
        context: &Context<'_>,
    ) -> CommandResult {
        let (is_v3, mut options) = match args {
            [] => (self.is_v3, args),
            [b"2", options @ ..] => (false, options),
            [b"3", options @ ..] => (true, options),
            _ => {
                output.line("-NOPROTO unsupported protocol version: this server speaks 2 and 3");
                return Ok(());
            }
        };

        let mut name = None;
        while let [option, rest @ ..] = options {
            options = match (option.to_ascii_uppercase().as_slice(), rest) {
                (b"AUTH", [user, token, rest @ ..]) => {
                    if !authenticate(&[user, token], output, context)? {
                        return Ok(());
                    }
                    rest
                }
                (b"SETNAME", [new_name, rest @ ..]) => {
                    name = Some(parse_name(new_name)?);
                    rest
                }
                _ => return Err("syntax error in HELLO".to_owned()),
            };
        }
        if !context.trusted.get() {
            output.line(NOAUTH);
            return Ok(());
        }

        // The name and the version change only if the whole command is accepted.
        if let Some(name) = name {
            self.name = name;
        }
        self.is_v3 = is_v3;
        output.is_v3 = is_v3;
        server_info::hello(output, context);
        Ok(())
    }
}

/// Stores a valid name in `field`, and confirms it to the client.
fn set_name(field: &mut String, text: &[u8], output: &mut Writer) -> CommandResult {
    *field = parse_name(text)?;
    output.line("+OK");
    Ok(())
}

fn parse_name(word: &[u8]) -> Result<String, String> {
    if word.len() > MAX_NAME_BYTES {
        return Err(format!("a name has at most {MAX_NAME_BYTES} bytes"));
    }
    if word.iter().all(u8::is_ascii_graphic) {
        Ok(String::from_utf8_lossy(word).into_owned())
    } else {
        Err("Client names cannot contain spaces, newlines or special characters.".into())
    }
}

/// Checks `[user] token`. Returns `false` after it has written the refusal.
pub(super) fn authenticate(
    args: &[&[u8]],
    output: &mut Writer,
    context: &Context<'_>,
) -> Result<bool, String> {
    let is_accepted = match (&context.service.access, args) {
        (Some(access), [token] | [_, token]) => access.accepts(token),
        // Without access control, Redis' default user may send any password.
        (None, [user, _]) => *user == b"default",
        // Libraries recognise this message from Redis, and continue.
        (None, [_]) => {
            let text =
                "AUTH <password> called without any password configured for the default user";
            return Err(format!("{text}: this server has no token"));
        }
        _ => return Err("syntax error".to_owned()),
    };
    if is_accepted {
        context.trusted.set(true);
    } else {
        output.line("-WRONGPASS this is not the token");
    }
    Ok(is_accepted)
}

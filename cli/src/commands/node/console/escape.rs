//! Console escape sequences: `~` at the start of a line and one more key, as in `ssh` and
//! `ipmitool`.

const ESCAPE: u8 = b'~';

/// The parser's state between chunks of input.
#[derive(Debug)]
pub(super) struct Escapes {
    is_new_line: bool,
    /// A `~` is held back until the next key arrives.
    is_escaped: bool,
}

impl Default for Escapes {
    fn default() -> Self {
        Self { is_new_line: true, is_escaped: false }
    }
}

/// A parsed chunk of input.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Typed {
    pub for_machine: Vec<u8>,
    /// `~?`
    pub wants_help: bool,
    /// `~.`; later input is discarded.
    pub is_end: bool,
}

impl Escapes {
    /// Separates escape sequences from the input for the machine.
    pub(super) fn read(&mut self, keys: &[u8]) -> Typed {
        let mut typed = Typed::default();
        for key in keys {
            if std::mem::take(&mut self.is_escaped) {
                match *key {
                    b'.' => {
                        typed.is_end = true;
                        break;
                    }
                    b'?' => {
                        typed.wants_help = true;
                        continue;
                    }
                    ESCAPE => {}
                    _ => typed.for_machine.push(ESCAPE),
                }
            } else if self.is_new_line && *key == ESCAPE {
                self.is_escaped = true;
                continue;
            }
            typed.for_machine.push(*key);
            self.is_new_line = matches!(key, b'\r' | b'\n');
        }
        typed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the machine's input, and whether help and exit were requested.
    fn typed(keys: &[&str]) -> (String, bool, bool) {
        let mut escapes = Escapes::default();
        let (mut machine, mut wants_help, mut is_end) = (Vec::new(), false, false);
        for keys in keys {
            let typed = escapes.read(keys.as_bytes());
            machine.extend(typed.for_machine);
            wants_help |= typed.wants_help;
            is_end |= typed.is_end;
        }
        (String::from_utf8(machine).unwrap(), wants_help, is_end)
    }

    #[test]
    fn recognizes_escape_only_at_line_start() {
        for (keys, machine, wants_help, is_end) in [
            (&["ls ~/a\r"][..], "ls ~/a\r", false, false),
            (&["~."], "", false, true),
            (&["halt\r~.rest"], "halt\r", false, true),
            (&["\r", "~", "."], "\r", false, true),
            (&["~?~?a~."], "a~.", true, false),
            (&["~~.\n~~~"], "~.\n~~", false, false),
            (&["~a"], "~a", false, false),
            (&["~\r~."], "~\r", false, true),
        ] {
            assert_eq!(typed(keys), (machine.to_owned(), wants_help, is_end), "{keys:?}");
        }
    }
}

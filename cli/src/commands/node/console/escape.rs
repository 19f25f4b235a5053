//! What is meant for this program among all that is typed for a machine: `~` at the beginning of a line and the key after it, as with
//! `ssh` and `ipmitool`.

/// By which it is told.
const ESCAPE: u8 = b'~';

/// What was typed last, as far as it matters for what is typed next.
#[derive(Debug)]
pub(super) struct Escapes {
    is_new_line: bool,
    /// `~` was typed, and is kept until it is known what it is for.
    is_escaped: bool,
}

impl Default for Escapes {
    fn default() -> Self {
        Self { is_new_line: true, is_escaped: false }
    }
}

/// What some keys are for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Typed {
    pub for_machine: Vec<u8>,
    /// `~?`
    pub wants_help: bool,
    /// `~.`; what came after it is for nobody.
    pub is_end: bool,
}

impl Escapes {
    /// Finds out what the next keys are for.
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

    /// What the machine gets, and whether help was asked for and the end.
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
    fn only_a_tilde_at_the_beginning_of_a_line_is_for_this_program() {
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

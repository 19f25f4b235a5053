//! Splits a line of `grub.cfg` into words, and joins words into a kernel's command line.

use std::iter::Peekable;
use std::str::Chars;

/// Expansions that make a line longer than this are not those of a real system.
const EXPANDED_BYTES_MAX: usize = 4096;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unresolved {
    #[error("uses the variable ${0}, whose value only GRUB knows")]
    Variable(String),
    #[error("has a line with an open quote")]
    Quote,
}

/// The words of one command. `lookup` gives the value of a variable.
pub(super) fn split(
    line: &str,
    lookup: impl Fn(&str) -> Option<String>,
) -> Result<Vec<String>, Unresolved> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut expanded_bytes = 0;
    let mut rest = line.chars().peekable();
    while let Some(next) = rest.next() {
        match (quote, next) {
            (Some(open), _) if next == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            (None, '\\') => word.get_or_insert_default().extend(rest.next()),
            (Some('"'), '\\') => {
                let escaped = rest.next_if(|it| ['$', '"', '\\'].contains(it));
                word.get_or_insert_default().push(escaped.unwrap_or(next));
            }
            (None | Some('"'), '$') => {
                let name = variable_name(&mut rest);
                let value =
                    lookup(&name).filter(|it| expanded_bytes + it.len() <= EXPANDED_BYTES_MAX);
                let value = value.ok_or(Unresolved::Variable(name))?;
                expanded_bytes += value.len();
                for next in value.chars() {
                    if quote.is_none() && next.is_whitespace() {
                        words.extend(word.take());
                    } else {
                        word.get_or_insert_default().push(next);
                    }
                }
            }
            (None, ';') => break,
            (None, '#') if word.is_none() => break,
            (None, _) if next.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(next),
        }
    }
    words.extend(word);
    if quote.is_some() { Err(Unresolved::Quote) } else { Ok(words) }
}

fn variable_name(rest: &mut Peekable<Chars<'_>>) -> String {
    if rest.next_if_eq(&'{').is_some() {
        return rest.take_while(|it| *it != '}').collect();
    }
    std::iter::from_fn(|| rest.next_if(|it| it.is_ascii_alphanumeric() || *it == '_')).collect()
}

/// The command line for the words of a `linux` command, quoted as GRUB does.
pub(super) fn command_line(words: &[String]) -> String {
    let quoted = words.iter().map(|word| {
        let escaped = word.replace('\\', r"\\").replace('\'', r"\'").replace('"', "\\\"");
        if word.contains(' ') { format!("\"{escaped}\"") } else { escaped }
    });
    format!("BOOT_IMAGE={}", quoted.collect::<Vec<_>>().join(" "))
}

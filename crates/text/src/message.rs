//! Formatting of error messages.

/// Replaces each empty quoted value in a message with `(empty)`. Messages quote values in backticks.
#[must_use]
pub fn mark_empty(message: &str) -> String {
    let mut marked = String::with_capacity(message.len());
    let mut rest = message;
    while let Some(start) = rest.find('`') {
        let length = rest[start..].bytes().take_while(|byte| *byte == b'`').count();
        marked.push_str(&rest[..start]);
        marked.push_str(if length == 2 { "(empty)" } else { &rest[start..start + length] });
        rest = &rest[start + length..];
    }
    marked + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_values_change() {
        assert_eq!(mark_empty("`` is not `a`, nor is ``"), "(empty) is not `a`, nor is (empty)");
        for message in ["", "name `é` is taken", "output: ```x```", "one ` alone"] {
            assert_eq!(mark_empty(message), message);
        }
    }
}

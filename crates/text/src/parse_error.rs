//! Messages about files that failed to parse. They quote no value: it may be a secret.

/// A parser's message without the value that it quotes.
#[must_use]
pub fn without_value(error: &dyn std::fmt::Display) -> String {
    /// A longer name is probably the content of another kind of file, and not a misspelt field.
    const NAME_BYTES_MAX: usize = 40;
    let message = error.to_string();
    let end = message
        .rfind(", expected ")
        .or_else(|| message.rfind(", there are no "))
        .unwrap_or(message.len());
    for (lead, kept_bytes) in [
        ("invalid type: ", 0),
        ("invalid value: ", 0),
        ("unknown variant ", NAME_BYTES_MAX),
        ("unknown field ", NAME_BYTES_MAX),
    ] {
        let quote =
            message.find(lead).and_then(|at| Some(at + message.get(at..end)?.find(['"', '`'])?));
        if let Some(quote) = quote.filter(|quote| end - quote > kept_bytes) {
            return format!("{}{}", message[..quote].trim_end(), &message[end..]);
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn errors_quote_no_value() {
        for json in [r#""hunter2, expected `x`""#, r#"{"password": 2222}"#] {
            let message =
                without_value(&serde_json::from_str::<BTreeMap<String, String>>(json).unwrap_err());
            assert!(!message.contains("hunter2") && !message.contains("2222"), "{message}");
            assert!(
                message.starts_with("invalid type: ") && message.contains(", expected a"),
                "{message}"
            );
        }
    }
}

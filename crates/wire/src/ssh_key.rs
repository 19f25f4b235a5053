//! SSH public keys as people paste them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The keys in a text, one for each line that is not empty or a comment.
///
/// # Errors
/// Why the text is not a list of public keys. It is not quoted, because it may be a private key.
pub fn parse(text: &str) -> Result<Vec<String>, String> {
    if is_private(text) {
        return Err(
            "is a private key; give the public key, which is in the file that ends in .pub"
                .to_owned(),
        );
    }
    let lines = (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let key = |(number, line): (u32, &str)| {
        let words: Vec<_> = line.split_whitespace().collect();
        let is_key = words
            .windows(2)
            .any(|pair| STANDARD.decode(pair[1]).is_ok_and(|blob| is_whole(&blob, pair[0])));
        if is_key {
            Ok(line.to_owned())
        } else {
            Err(format!(
                "has no whole OpenSSH public key in line {number}; one looks like `ssh-ed25519 AAAA… comment`"
            ))
        }
    };
    let keys: Vec<_> = lines.map(key).collect::<Result<_, _>>()?;
    if keys.is_empty() { Err("has no key".to_owned()) } else { Ok(keys) }
}

/// Whether a text holds a private key in the format of OpenSSH, PEM or PuTTY.
#[must_use]
pub fn is_private(text: &str) -> bool {
    text.contains("PRIVATE KEY") || text.starts_with("PuTTY-User-Key-File")
}

/// A key is a sequence of strings with their lengths, of which the first is its type (RFC 4253, 6.6).
fn is_whole(mut blob: &[u8], kind: &str) -> bool {
    let mut fields = Vec::new();
    while let Some((length, rest)) = blob.split_first_chunk() {
        let Some((field, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
        else {
            // Certificates also have fields of fixed sizes.
            return kind.contains("-cert-") && fields.first() == Some(&kind.as_bytes());
        };
        fields.push(field);
        blob = rest;
    }
    blob.is_empty() && fields.len() > 1 && fields[0] == kind.as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me@example";

    #[test]
    fn accepts_complete_public_keys() {
        let with_options = format!("no-pty {KEY}");
        assert_eq!(
            parse(&format!("# team\r\n{KEY}\r\n\n{with_options}")).unwrap(),
            [KEY, &with_options]
        );
    }

    #[test]
    fn rejects_other_text() {
        for (text, reason) in [
            (&KEY[..60], "line 1"),
            ("-----BEGIN OPENSSH PRIVATE KEY-----", "private"),
            ("", "no key"),
        ] {
            assert!(parse(text).unwrap_err().contains(reason), "{text}");
        }
    }
}

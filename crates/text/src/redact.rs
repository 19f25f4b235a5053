//! Removes the logins and queries of URLs from a text, and the secrets in the URLs of conductors.

const MASK: &str = "******";

/// In a conductor's URL, a node's id, a separator and a secret follow each of these.
const SECRET_PATHS: [&str; 5] =
    ["/v1/config-drives/", "/v1/boot-media/", "/v1/deploy-isos/", "/v1/booted/", "/v1/started/"];
const NODE_ID_BYTES: usize = 36;

/// The text without the login and the query of any URL in it.
#[must_use]
pub fn text(text: &str) -> String {
    text.split_inclusive([' ', '\n', '\t']).flat_map(urls).map(word).collect()
}

/// Splits a list of URLs at each comma before a scheme. Other commas may be part of a password or
/// a query.
fn urls(list: &str) -> impl Iterator<Item = &str> {
    let begins_url = |rest: &str| {
        let after_scheme =
            rest.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || "+-\"'".contains(it));
        after_scheme.starts_with("://")
    };
    let ends =
        list.match_indices(',').map(|(at, _)| at + 1).filter(move |at| begins_url(&list[*at..]));
    ends.chain([list.len()]).scan(0, |start, end| Some(&list[std::mem::replace(start, end)..end]))
}

fn word(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
    let rest = without_path_secret(without_login(rest));
    let Some((place, query)) = rest.split_once('?') else { return format!("{scheme}://{rest}") };
    let secret = query.trim_end_matches(|it: char| !it.is_alphanumeric() && !"*=%-_".contains(it));
    format!("{scheme}://{place}?{MASK}{}", &query[secret.len()..])
}

fn without_path_secret(mut place: String) -> String {
    let end_of_id =
        SECRET_PATHS.iter().find_map(|it| Some(place.find(it)? + it.len() + NODE_ID_BYTES));
    if let Some(at) = end_of_id
        && let Some(rest) = place.get(at..).and_then(|it| it.strip_prefix(['/', '_']))
    {
        let bytes =
            rest.find(|it: char| !it.is_ascii_hexdigit() && it != '-').unwrap_or(rest.len());
        if bytes >= 32 {
            place.replace_range(at + 1..=at + bytes, MASK);
        }
    }
    place
}

/// An address, with or without a scheme, without its login.
#[must_use]
pub fn without_login(address: &str) -> String {
    let start = address.find("://").map_or(0, |at| at + "://".len());
    let (scheme, rest) = address.split_at(start);
    let authority = rest.split('/').next().unwrap_or_default();
    // A password with an unescaped slash looks like a port that is no number.
    let port = authority.rsplit(['@', ']']).next().and_then(|host| host.split_once(':'));
    let is_cut = port.is_some_and(|(_, port)| port.parse::<u16>().is_err());
    match if is_cut { rest } else { authority }.rfind('@') {
        Some(at) => format!("{scheme}{MASK}{}", &rest[at..]),
        None => address.to_owned(),
    }
}

/// [`text`] for HTML, JSON or a line of a log, whose delimiters also end a URL.
#[must_use]
pub fn markup(markup: &str) -> String {
    markup.split_inclusive(['<', '>', '"', '\x1b']).map(text).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn conductors_url_loses_its_secret() {
        let node = "0b5c3a1e-7e0f-4c55-9d0b-6f1f6c1d2e3f";
        let token = "11111111-2222-4333-8444-555555555555";
        for (place, secret, end) in [
            (format!("config-drives/{node}/"), token, ".img"),
            (format!("boot-media/{node}/"), token, "/boot.iso"),
            (format!("deploy-isos/{node}_"), &token.replace('-', ""), ".iso"),
        ] {
            let message =
                |secret| format!("cannot mount 'http://c1:6387/v1/{place}{secret}{end}': 500");
            assert_eq!(super::text(&message(secret)), message(super::MASK));
        }
        for public in
            [format!("http://c1/v1/deploy-isos/{node}.iso"), "http://c1/v1/booted/ü".to_owned()]
        {
            assert_eq!(super::text(&public), public);
        }
    }

    #[test]
    fn markup_keeps_its_delimiters() {
        for (given, expected) in [
            (
                r#"<a href="/?a=1" title="http://u:p@h/x">http://h/x?s=1</a>"#,
                r#"<a href="/?a=1" title="http://******@h/x">http://h/x?******</a>"#,
            ),
            (
                r#"{"line":"got \"http://h/x?s=1\"","n":1}"#,
                r#"{"line":"got \"http://h/x?******\"","n":1}"#,
            ),
        ] {
            assert_eq!(super::markup(given), expected);
        }
    }
}

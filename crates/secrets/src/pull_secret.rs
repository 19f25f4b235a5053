//! The forms of `image_pull_secret`: one login, or an auth file of podman or Docker. Either may be
//! in base64. As in Ironic, a bare token is the password of a login without a user.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Value};

/// The user name by which credential helpers mark an identity token.
const TOKEN_USER: &str = "<token>";

const DOCKER_HUB: &str = "docker.io";

/// The reason for which a value is no pull secret. It never quotes a login.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(
        "is neither a token, nor `user:password` or an auth file of podman or Docker, plain or in \
         base64; `podman login --authfile FILE` writes one"
    )]
    Unknown,
    #[error("is not valid JSON (line {line}, column {column})")]
    Json { line: usize, column: usize },
    #[error("is a Kubernetes Secret; give the value of its key `.dockerconfigjson`")]
    Kubernetes,
    #[error("has an entry for `{0}` whose `auth` is not `user:password` in base64")]
    Entry(String),
    #[error(
        "has no login under `auths`; credential helpers are not run, so write a file with \
         `podman login --authfile FILE`"
    )]
    NoLogin,
}

/// Logins are `user:password`.
pub(crate) enum PullSecret {
    Login(String),
    File(AuthFile),
}

pub(crate) struct AuthFile {
    /// An entry without a login hides the less specific ones.
    entries: Vec<(String, Option<String>)>,
    /// Set for a `.dockercfg`, whose keys name only a registry.
    is_legacy: bool,
}

impl PullSecret {
    /// `None` for null and for an empty text.
    pub(crate) fn parse(value: &Value) -> Result<Option<Self>, Error> {
        let text = match value {
            Value::Null => return Ok(None),
            Value::Object(file) => return Ok(Some(Self::File(AuthFile::parse(file)?))),
            Value::String(text) if text.trim().is_empty() => return Ok(None),
            Value::String(text) if is_token(trimmed(text)) => {
                return Ok(Some(Self::Login(format!(":{}", trimmed(text)))));
            }
            Value::String(text) => decoded(text).unwrap_or_else(|| text.clone()),
            _ => return Err(Error::Unknown),
        };
        let text = trimmed(&text);
        if !text.starts_with('{') {
            return is_login(text).then(|| Some(Self::Login(text.into()))).ok_or(Error::Unknown);
        }
        let file = serde_json::from_str(text)
            .map_err(|error| Error::Json { line: error.line(), column: error.column() })?;
        Ok(Some(Self::File(AuthFile::parse(&file)?)))
    }
}

fn trimmed(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

/// Whether the text is one word that is neither a file's path nor another form in base64.
fn is_token(text: &str) -> bool {
    let is_word = text.chars().all(|it| it.is_ascii_graphic() && !":{}\"'".contains(it));
    let is_path = ["./", "../", "~/", "@"].iter().any(|it| text.starts_with(it)) || [".json", ".txt"].iter().any(|it| text.ends_with(it))
        // A token in base64 can start with a slash too.
        || (text.starts_with('/') && !text.contains(char::is_uppercase));
    if text.is_empty() || !is_word || is_path {
        return false;
    }
    // A file that was cut short still has the logins of other registries.
    let whole_groups = &text[..text.len() / 4 * 4];
    !decoded(whole_groups).is_some_and(|it| it.contains([':', '{']))
}

/// Decodes base64, which tools break into lines.
fn decoded(text: &str) -> Option<String> {
    let bytes = BASE64.decode(text.split_whitespace().collect::<String>()).ok()?;
    bessemer_text::decode(&bytes).ok()
}

/// Any file has a colon somewhere, and must not be sent as a login.
fn is_login(text: &str) -> bool {
    let Some((user, password)) = text.split_once(':') else { return false };
    let is_name = !user.contains(|it: char| it.is_control() || "{[\"'".contains(it));
    // Google's registries take a JSON key as the password.
    let is_one_line = user == "_json_key" || !password.contains(['\n', '\r']);
    let is_yaml = user == "auths" || password.starts_with(' ');
    let is_url = ["http", "https", "oci", "docker"].contains(&user) && password.starts_with("//");
    let has_file = ["\"auth\"", "\"auths\""].iter().any(|key| password.contains(key));
    is_name && is_one_line && !(is_yaml || is_url || has_file)
}

impl AuthFile {
    fn parse(file: &Map<String, Value>) -> Result<Self, Error> {
        if file.contains_key("kind") || file.contains_key(".dockerconfigjson") {
            return Err(Error::Kubernetes);
        }
        let auths = file.get("auths").and_then(Value::as_object);
        let mut entries = Vec::new();
        let mut error = Error::NoLogin;
        // As in podman, a damaged entry does not affect the others.
        for (key, entry) in auths.unwrap_or(file) {
            let key = bessemer_domain::site::settings::without_login(key);
            let login = login_of(entry);
            if login.is_none() && entry["auth"].as_str().is_some_and(|it| !it.is_empty()) {
                error = Error::Entry(key.clone());
            }
            entries.push((key, login));
        }
        let file = Self { entries, is_legacy: auths.is_none() };
        if file.keys().is_empty() { Err(error) } else { Ok(file) }
    }

    /// The keys that have a login.
    pub(crate) fn keys(&self) -> Vec<&str> {
        self.entries.iter().filter(|it| it.1.is_some()).map(|it| it.0.as_str()).collect()
    }

    /// The key and login for `HOST/REPOSITORY`. The longest key wins, and then one without a scheme.
    pub(crate) fn find(&self, repository: &str) -> Option<(&str, &str)> {
        let mut wanted = canonical(repository);
        if wanted.starts_with("docker.io/") && wanted.matches('/').count() == 2 {
            wanted.insert_str(DOCKER_HUB.len(), "/library");
        }
        let matching = self.entries.iter().filter_map(|(key, login)| {
            let url = key.strip_prefix("https://").or_else(|| key.strip_prefix("http://"));
            let scope = match url.or_else(|| self.is_legacy.then_some(key)) {
                Some(url) => canonical(url.split('/').next()?),
                None => canonical(key),
            };
            let rank =
                (scope.len(), repository.starts_with(key), url.is_none(), !key.ends_with('/'));
            wanted.starts_with(&scope).then_some((rank, key, login))
        });
        let (_, key, login) = matching.max_by_key(|it| it.0)?;
        Some((key, login.as_ref()?))
    }
}

fn login_of(entry: &Value) -> Option<String> {
    let field = |name: &str| entry[name].as_str().filter(|it| !it.is_empty());
    if let Some(token) = field("identitytoken") {
        return Some(format!("{TOKEN_USER}:{token}"));
    }
    match field("auth") {
        Some(auth) => decoded(auth)
            .filter(|it| it.split_once(':').is_some_and(|(user, _)| !user.contains('"'))),
        None => Some(format!("{}:{}", field("username")?, field("password")?)),
    }
}

/// A registry or repository with one name for Docker Hub, and with a final slash.
fn canonical(name: &str) -> String {
    let name = name.trim_end_matches('/').to_ascii_lowercase() + "/";
    let aliases = ["index.docker.io/", "registry-1.docker.io/"];
    match aliases.iter().find_map(|it| name.strip_prefix(it)) {
        Some(path) => format!("{DOCKER_HUB}/{path}"),
        None => name,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn login(secret: &Value, repository: &str) -> Option<String> {
        match PullSecret::parse(secret).unwrap()? {
            PullSecret::Login(login) => Some(login),
            PullSecret::File(file) => file.find(repository).map(|it| it.1.to_owned()),
        }
    }

    #[test]
    fn every_form_gives_only_the_matching_login() {
        let entries = json!({
            "r.example": { "auth": BASE64.encode("me:word") },
            "other.example": { "auth": BASE64.encode("other:private") },
            "damaged.example": { "auth": "!" },
        });
        let file = json!({ "auths": entries, "credsStore": "desktop" });
        let mut wrapped = BASE64.encode(file.to_string());
        wrapped.insert(76, '\n');
        for secret in [
            json!("me:word\n"),
            json!(BASE64.encode("me:word\n")),
            json!(format!("\u{feff}{file:#}").replace('\n', "\r\n")),
            json!(wrapped),
            json!({ "auths": { "r.example": { "username": "me", "password": "word" } } }),
            entries,
            file,
        ] {
            assert_eq!(login(&secret, "r.example/os").as_deref(), Some("me:word"), "{secret}");
        }
        let google = "_json_key:{\n\"auth_uri\": \"\"}";
        let token = json!({ "auths": { "r": { "auth": "MDo=", "identitytoken": "t" } } });
        assert_eq!(login(&token, "r/os").unwrap(), "<token>:t");
        assert_eq!(login(&json!(google), "r/os").unwrap(), google);
    }

    #[test]
    fn bare_token_is_a_password_without_a_user() {
        let jwt = format!("{}.e30.c2ln", BASE64.encode(r#"{"alg":"RS256"}"#));
        for token in [
            "SECRET",
            "ghp_16C7e42F292c",
            "0123456789abcdef",
            "dG9rZW4=",
            "/9Xk+Q1w",
            "sha256~a-b",
            &jwt,
        ] {
            for secret in [token.to_owned(), format!("\u{feff}{token}\r\n")] {
                assert_eq!(login(&json!(secret), "r/os"), Some(format!(":{token}")));
            }
        }
    }

    #[test]
    fn path_sentence_or_truncated_file_is_no_token() {
        let file = BASE64.encode(r#"{"auths":{"r":{"auth":"bWU6d29yZA=="}}}"#);
        for text in [
            "./pull-secret",
            "/root/pull-secret",
            "auth.json",
            "secret.txt",
            "@file",
            "me word",
            &file[..file.len() - 3],
        ] {
            assert!(PullSecret::parse(&json!(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn keys_match_as_in_podman() {
        let keys = [
            "r",
            "https://r",
            "r/team",
            "r/team/os",
            "http://r:5000/v1/",
            "https://index.docker.io/v1/",
            "docker.io/library",
            "r/",
        ];
        let mut file = json!({ "auths": { "r/public": {} } });
        for key in keys {
            file["auths"][key] = json!({ "username": "u", "password": key });
        }
        for (repository, expected) in [
            ("r/os", Some("r")),
            ("R/team/other", Some("r/team")),
            ("r/team/os", Some("r/team/os")),
            ("r/team2/os", Some("r")),
            ("r/public/os", None),
            ("r:5000/team/os", Some(keys[4])),
            ("r:5001/os", None),
            ("r.example/os", None),
            ("registry-1.docker.io/me/os", Some(keys[5])),
            ("docker.io/debian", Some(keys[6])),
        ] {
            assert_eq!(login(&file, repository), expected.map(|it| format!("u:{it}")));
        }
    }

    #[test]
    fn other_values_are_refused_without_being_quoted() {
        for (text, expected) in [
            ("https://me:SECRET@other.example", "neither"),
            ("auths:\n  r:\n    auth: SECRET", "neither"),
            ("auths: {r: {auth: SECRET}}", "neither"),
            ("a:SECRET\nb:SECRET", "neither"),
            (r#"'{"auths":{"r":{"auth":"SECRET"}}}'"#, "neither"),
            (r#"{"auths":{"r":{"auth":"SECRET"},}}"#, "line 1"),
            (r#"{"auths":{"r":{"auth":"SECRET"}}}"#, "entry for `r`"),
            (r#"{"auths":{"r":{}},"credsStore":"desktop"}"#, "helpers"),
            (r#"{"kind":"Secret","data":{"a":"SECRET"}}"#, ".dockerconfigjson"),
        ] {
            for secret in [json!(text), json!(BASE64.encode(text))] {
                let error = PullSecret::parse(&secret).err().expect(text).to_string();
                assert!(error.contains(expected) && !error.contains("SECRET"), "{text}: {error}");
            }
        }
    }
}

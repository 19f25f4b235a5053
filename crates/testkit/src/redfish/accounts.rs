//! The account of a simulated BMC: its password policy, its lock-out, and a demand for a new password.
//!
//! As on an iDRAC, a change ends every session, and the third failed login in a row locks the account.
//! Here it stays locked, and time does not reset the count.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::StatusCode;
use serde_json::{Value, json};

use super::service::Reply;

/// The account's path.
pub const ACCOUNT: &str = "/redfish/v1/AccountService/Accounts/2";

const SERVICE: &str = "/redfish/v1/AccountService";
const ACCOUNTS: &str = "/redfish/v1/AccountService/Accounts";
const FAILURES_MAX: usize = 3;

/// The one account, `admin`.
#[derive(Debug)]
pub struct Account {
    pub password: String,
    /// Whether only the account is served until its password is changed.
    pub must_change: bool,
    /// A character that a password must have, beside those of the usual classes.
    pub required_character: Option<char>,
    /// The failed logins since the last success.
    pub failures: usize,
    /// Every wrong password that was sent.
    pub rejected: Vec<String>,
    /// The earlier passwords, which cannot be used again.
    pub history: Vec<String>,
}

impl Default for Account {
    fn default() -> Self {
        Self {
            password: "secret".to_owned(),
            must_change: false,
            required_character: None,
            failures: 0,
            rejected: Vec::new(),
            history: Vec::new(),
        }
    }
}

impl Account {
    #[must_use]
    pub const fn is_locked(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    pub(super) fn log_in(&mut self, username: &str, password: &str) -> bool {
        if username != "admin" || password != self.password {
            self.failures += 1;
            self.rejected.push(password.to_owned());
            return false;
        }
        if !self.is_locked() {
            self.failures = 0;
        }
        !self.is_locked()
    }

    /// Logs in with the value of an `Authorization` header.
    pub(super) fn log_in_by_header(&mut self, header: &[u8]) -> bool {
        let decoded = header.strip_prefix(b"Basic ").and_then(|login| BASE64.decode(login).ok());
        let login = String::from_utf8(decoded.unwrap_or_default()).unwrap_or_default();
        login.split_once(':').is_some_and(|(username, password)| self.log_in(username, password))
    }

    /// The response to an authenticated request, if the account service gives it.
    pub(super) fn answer(&mut self, method: &str, path: &str, body: &Value) -> Option<Reply> {
        let shown = |resource: Value| Some(Reply::new(StatusCode::OK, resource.to_string()));
        let other = format!("{ACCOUNTS}/1");
        match (method, path) {
            ("GET", ACCOUNT) => {
                shown(json!({"UserName": "admin", "PasswordChangeRequired": self.must_change}))
            }
            ("PATCH", ACCOUNT) => Some(self.change(body["Password"].as_str().unwrap_or_default())),
            _ if self.must_change => Some(refused(
                StatusCode::FORBIDDEN,
                "PasswordChangeRequired",
                ACCOUNT,
                "Change the password.",
            )),
            ("GET", SERVICE) => shown(
                json!({"Accounts": {"@odata.id": ACCOUNTS}, "MinPasswordLength": 13, "MaxPasswordLength": 20}),
            ),
            ("GET", ACCOUNTS) => {
                shown(json!({"Members": [{"@odata.id": other}, {"@odata.id": ACCOUNT}]}))
            }
            ("GET", _) if path == other => shown(json!({"UserName": ""})),
            _ => None,
        }
    }

    fn change(&mut self, password: &str) -> Reply {
        let classes = [char::is_uppercase, char::is_lowercase, char::is_numeric, |it: char| {
            it.is_ascii_punctuation()
        }];
        let rule = if !(13..=20).contains(&password.len()) {
            "A password has 13 to 20 characters.".to_owned()
        } else if !classes.into_iter().all(|class| password.contains(class)) {
            "A password has all four classes of characters.".to_owned()
        } else if let Some(required) = self.required_character.filter(|it| !password.contains(*it))
        {
            format!("A password must contain `{required}`.")
        } else if self.password == password || self.history.iter().any(|it| it == password) {
            "A password cannot be used again.".to_owned()
        } else {
            self.history.push(std::mem::replace(&mut self.password, password.to_owned()));
            self.must_change = false;
            return Reply::done();
        };
        refused(StatusCode::BAD_REQUEST, "PropertyValueFormatError", password, &rule)
    }
}

fn refused(status: StatusCode, id: &str, argument: &str, resolution: &str) -> Reply {
    let message = json!({
        "MessageId": format!("Base.1.19.{id}"),
        "Message": format!("{id} for {argument}"),
        "MessageArgs": [argument],
        "Resolution": resolution,
    });
    Reply::new(status, json!({"error": {"@Message.ExtendedInfo": [message]}}).to_string())
}

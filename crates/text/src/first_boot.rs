//! Finds user data and SSH keys that will have no effect at the first boot. No message quotes the
//! user data, because those who may not read it see the messages.

use serde_json::Value;

use crate::yaml;

/// How user data starts for cloud-init and Cloudbase-Init, in lower case.
const HEADERS: [&str; 12] = [
    "#cloud-config",
    "#cloud-boothook",
    "#!",
    "#include",
    "#part-handler",
    "#upstart-job",
    "#ps1",
    "rem cmd",
    "<powershell>",
    "<script>",
    "<?xml",
    "-----begin",
];

/// How user data starts in base64: the headers, gzip, and JSON.
const ENCODED_HEADERS: [&str; 8] =
    ["I2Nsb3Vk", "IyE", "I2luY2x1", "IyMgdGVt", "Q29udGVu", "H4sI", "eyJ", "ewo"];

/// Words of a cloud-config that gives a login by other means than the keys of the meta data.
const LOGINS: [&str; 6] = [
    "authorized_keys",
    "authorized-keys",
    "passw",
    "ssh_import_id",
    "ssh-import-id",
    "TrustedUserCAKeys",
];

/// A part of a config drive that will have no effect.
#[derive(Debug, PartialEq, Eq)]
pub struct Finding {
    /// The effect, the cause and the remedy.
    pub message: String,
    /// False if the image may have its own program for the data, or the system has another login.
    pub is_certain: bool,
}

/// The finding for this user data and these OpenSSH keys of the meta data, if there is one.
#[must_use]
pub fn examine(user_data: &[u8], keys: &[&str]) -> Option<Finding> {
    let finding = |(cause, is_certain): (&str, bool)| Finding {
        message: format!("the user data will have no effect: {cause}"),
        is_certain,
    };
    let ignored = |cause: &str| Some(finding((cause, true)));
    if [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b"\xfe\xff"].iter().any(|it| user_data.starts_with(it)) {
        // Cloudbase-Init and PowerShell accept one.
        return Some(finding((
            "it starts with a byte-order mark; save it as UTF-8 without one",
            false,
        )));
    }
    // Compressed, or for a program that we do not know.
    if user_data.contains(&0) || user_data.trim_ascii().is_empty() {
        return None;
    }
    let whole = String::from_utf8_lossy(user_data);
    let is_template = whole.trim_start().to_ascii_lowercase().starts_with("## template:");
    let text = whole.trim_start();
    let text =
        if is_template { text.split_once('\n').unwrap_or_default().1.trim_start() } else { text };
    let lower = text.to_ascii_lowercase();
    if lower.starts_with("#!") && lower.split('\n').next().is_some_and(|it| it.ends_with('\r')) {
        return ignored("the script has Windows line ends");
    }
    if !lower.starts_with("#cloud-config") || lower.starts_with("#cloud-config-") {
        let is_known = HEADERS.iter().any(|header| lower.starts_with(header))
            || lower.contains("mime-version:")
            || (is_template && lower.starts_with('{'));
        return if is_known { None } else { unknown_format(text).map(finding) };
    }
    if std::str::from_utf8(user_data).is_err() {
        return ignored("the cloud-config is not UTF-8");
    }
    match yaml::parse_map(text) {
        Err(_) if is_template => None,
        Err(_) => ignored("the cloud-config is not a valid YAML map"),
        Ok(config) => {
            let is_listed = |key: &&str| key.split(' ').nth(1).is_some_and(|it| text.contains(it));
            let cause = without_login(&config).filter(|_| !keys.iter().all(is_listed))?;
            let is_certain = !LOGINS.iter().any(|word| text.contains(word));
            Some(Finding {
                message: format!("the SSH key will open no account: {cause}"),
                is_certain,
            })
        }
    }
}

/// The cause for text without a header, and whether it is certain. `None` if Ignition or Talos
/// reads the text.
fn unknown_format(text: &str) -> Option<(&'static str, bool)> {
    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    let json = serde_json::from_str::<serde_json::Value>(text);
    if json.is_ok_and(|it| it.get("ignition").is_some()) || has_line("version: v1alpha1") {
        return None;
    }
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
    Some(if has_line("#cloud-config") || has_line("# cloud-config") {
        ("`#cloud-config` must be its first line, without a space", true)
    } else if has_line("variant:") {
        ("it is a Butane file; convert it to Ignition with `butane`", has_line("version:"))
    } else if text.len() >= 16 && text.bytes().all(is_base64) {
        ("it is base64; decode it first", ENCODED_HEADERS.iter().any(|it| text.starts_with(it)))
    } else {
        let cause = "cloud-init needs a first line such as `#cloud-config` or `#!/bin/sh`, and Ignition \
                     needs valid JSON; ignore this if the image has its own program for it";
        (cause, false)
    })
}

/// cloud-init gives the keys to the default user, and to root, whose login it usually disables.
fn without_login(config: &Value) -> Option<&'static str> {
    if is_false(&config["allow_public_ssh_keys"]) {
        return Some("the user data disables `allow_public_ssh_keys`");
    }
    let has_login = config.get("users").is_none_or(names_default)
        || !config["user"].is_null()
        || is_false(&config["disable_root"]);
    (!has_login).then_some(
        "`users` in the user data lacks `default`; add that, or list the key in a user's \
         `ssh_authorized_keys`",
    )
}

fn names_default(users: &Value) -> bool {
    match users {
        Value::String(names) => names.split(',').any(|name| name.trim() == "default"),
        // An entry without a name describes the default user.
        Value::Array(users) => users.iter().any(|user| match user {
            Value::Object(keys) => keys.get("name").is_none_or(names_default),
            names => names_default(names),
        }),
        other => other.get("default").is_some_and(|it| !is_false(it)),
    }
}

fn is_false(value: &Value) -> bool {
    *value == false
        || *value == 0
        || value.as_str().is_some_and(|it| ["false", "no", "off"].contains(&&*it.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "ssh-ed25519 AAAAC3 me";

    #[test]
    fn warns_about_ineffective_user_data() {
        for (text, cause) in [
            ("---\n#cloud-config\na: 1", "first line, without"),
            ("packages: [htop]", "needs a first line"),
            ("## template: jinja\npackages: [htop]", "needs a first line"),
            ("I2Nsb3VkLWNvbmZpZwo=\n", "base64"),
            ("variant: fcos\nversion: 1.5.0", "Butane"),
            ("\u{feff}#cloud-config\n", "byte-order mark"),
            ("#!/bin/sh\r\ntrue\r\n", "line ends"),
            ("#cloud-config\na: [", "YAML"),
            ("#cloud-config\nusers:\n- name: ops", "lacks `default`"),
            ("#cloud-config\nusers: []", "lacks `default`"),
            ("#cloud-config\nallow_public_ssh_keys: no", "allow_public_ssh_keys"),
        ] {
            let found = examine(text.as_bytes(), &[KEY]).unwrap();
            assert!(found.message.contains(cause), "{text}: {found:?}");
            let is_doubtful = ["needs a first line", "byte-order mark"].contains(&cause);
            assert_eq!(found.is_certain, !is_doubtful, "{text}");
        }
        for text in ["#cloud-config\nusers: [{name: ops, passwd: x}]", "0123456789abcdef"] {
            assert!(!examine(text.as_bytes(), &[KEY]).unwrap().is_certain, "{text}");
        }
    }

    #[test]
    fn sound_user_data_has_no_warning() {
        for text in [
            "",
            "\n#cloud-config\nusers: [default, {name: ops}]",
            "#cloud-config\nusers: [ops]\ndisable_root: false",
            "#cloud-config\nusers: [{name: ops, ssh_authorized_keys: [ssh-ed25519 AAAAC3]}]",
            "## template: jinja\n#cloud-config\n{% if a %}",
            "Content-Type: multipart/mixed\nMIME-Version: 1.0\n",
            r#"{"ignition": {"version": "3.4.0"}}"#,
            "#ps1_sysnative\r\nexit\r\n",
        ] {
            assert_eq!(examine(text.as_bytes(), &[KEY]), None, "{text}");
        }
        assert_eq!(examine(b"#cloud-config\nusers: [ops]", &[]), None);
    }
}

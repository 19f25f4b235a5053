//! The user data and the SSH keys of a requested config drive.

use bessemer_domain::Invalid;
use bessemer_domain::node::{CONFIG_DRIVE_BYTES_MAX, JsonMap};
use bessemer_proto::v1;
use bessemer_text::user_data;
use bessemer_wire::{json, ssh_key};
use prost_types::value::Kind;

const KEYS: &str = "public_keys";

/// Refuses what cloud-init would ignore, and normalizes what editors and browsers have changed.
pub(super) async fn check(drive: &mut v1::ConfigDrive) -> Result<(), Invalid> {
    if let Some(keys) = drive.meta_data.as_mut().and_then(|it| it.fields.get_mut(KEYS)) {
        check_keys(keys)?;
    }
    // A larger one is refused for its size.
    if (1..=CONFIG_DRIVE_BYTES_MAX).contains(&drive.user_data.len()) {
        let given = std::mem::take(&mut drive.user_data);
        let invalid = |reason: String| Invalid::new("user_data", "", reason);
        drive.user_data = tokio::task::spawn_blocking(|| user_data::checked(given))
            .await
            .map_err(|error| invalid(format!("cannot be checked: {error}")))?
            .map_err(|error| invalid(error.to_string()))?;
    }
    Ok(())
}

/// A text has one OpenSSH key on each line, and becomes a map. A map may hold other kinds of public
/// keys, as Nova's does.
fn check_keys(keys: &mut prost_types::Value) -> Result<(), Invalid> {
    let invalid = |reason: &str| Invalid::new("meta_data.public_keys", "", reason);
    if texts(keys).into_iter().any(ssh_key::is_private) {
        return Err(invalid("has a private key; give the public key, whose file ends in .pub"));
    }
    if let Some(Kind::StringValue(text)) = &keys.kind
        && !text.trim().is_empty()
    {
        let lines = ssh_key::parse(text).map_err(|reason| invalid(&reason))?;
        let named = (1..).zip(lines).map(|(number, key)| (format!("ssh-key-{number}"), key.into()));
        *keys = json::value_to_proto(&named.collect::<JsonMap>().into());
    }
    Ok(())
}

fn texts(value: &prost_types::Value) -> Vec<&str> {
    match &value.kind {
        Some(Kind::StringValue(text)) => vec![text],
        Some(Kind::StructValue(map)) => map.fields.values().flat_map(texts).collect(),
        Some(Kind::ListValue(list)) => list.values.iter().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

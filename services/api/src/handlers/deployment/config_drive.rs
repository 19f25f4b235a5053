//! The user data and the SSH keys of a requested config drive.

use std::io::Read;

use bessemer_domain::deployment::{CONFIG_DRIVE_BYTES_MAX, DeploymentSpec};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::warnings::{of_network, of_network_cards, of_network_format};
use bessemer_domain::order::{DeployOrder, DeploymentInput};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_text::first_boot::{self, Finding};
use bessemer_text::user_data;
use bessemer_wire::{deployment, json, ssh_key};
use flate2::read::MultiGzDecoder;
use prost_types::value::Kind;

const KEYS: &str = "public_keys";

/// Parses a deployment whose config drive its caller has written.
pub(crate) async fn parse_deployment(
    mut spec: v1::DeploymentSpec,
) -> Result<DeploymentInput, Invalid> {
    if let Some(drive) = &mut spec.config_drive {
        check(drive).await.map_err(|invalid| invalid.under("deployment.config_drive"))?;
    }
    deployment::input_from_proto(&spec)
}

/// Gives the order its warning about the first boot on `nodes`. With `may_refuse`, a drive that is
/// certainly useless is refused instead.
pub(crate) async fn check_first_boot(
    state: &State,
    order: &mut DeployOrder,
    nodes: &[&Node],
    may_refuse: bool,
) -> Result<(), Invalid> {
    let found = findings(state, order, nodes).await;
    if may_refuse && let Some((field, finding)) = found.iter().find(|(_, it)| it.is_certain) {
        let reason = format!("is of no use: {}", finding.message);
        return Err(Invalid::new(field, "", reason).under("deployment.config_drive"));
    }
    let warnings = found.into_iter().map(|(_, finding)| finding.message);
    order.first_boot_warning = warnings.reduce(|first, second| format!("{first}. Also, {second}"));
    Ok(())
}

/// Refuses what cloud-init would ignore, and normalizes what editors and browsers have changed.
async fn check(drive: &mut v1::ConfigDrive) -> Result<(), Invalid> {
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

/// The parts of a deployment's config drive that will have no effect on `nodes`, with their fields.
async fn findings(
    state: &State,
    DeployOrder { spec, options, .. }: &DeployOrder,
    nodes: &[&Node],
) -> Vec<(&'static str, Finding)> {
    let mut found = Vec::from_iter(of_user_data(spec).await.map(|it| ("user_data", it)));
    if !options.node_network_data {
        let certain = of_network_format(spec).or_else(|| of_network_cards(state, spec, nodes));
        let message =
            certain.map(|it| (it, true)).or_else(|| Some((of_network(spec, nodes)?, false)));
        found.extend(
            message.map(|(message, is_certain)| ("network_data", Finding { message, is_certain })),
        );
    }
    found
}

async fn of_user_data(spec: &DeploymentSpec) -> Option<Finding> {
    let drive = deployment::spec_to_proto(spec).config_drive?;

    let root_has_keys = spec.effective_bootc().is_some_and(|it| !it.authorized_keys.is_empty());
    let examine = move || {
        let keys = drive.meta_data.as_ref().and_then(|it| it.fields.get(KEYS));
        let keys = keys.filter(|_| !root_has_keys).map(texts).unwrap_or_default();

        first_boot::examine(&gunzip(&drive.user_data).unwrap_or(drive.user_data), &keys)
    };
    tokio::task::spawn_blocking(examine).await.ok()?
}

/// `None` if the data is not gzip, or unpacks to more than a config drive can hold.
fn gunzip(data: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    let limit = CONFIG_DRIVE_BYTES_MAX as u64 + 1;
    MultiGzDecoder::new(data).take(limit).read_to_end(&mut plain).ok()?;
    (plain.len() <= CONFIG_DRIVE_BYTES_MAX).then_some(plain)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzipped_user_data_is_unpacked_up_to_a_limit() {
        let unpacked = |plain: &[u8]| {
            let mut packed = Vec::new();
            flate2::read::GzEncoder::new(plain, Default::default())
                .read_to_end(&mut packed)
                .unwrap();
            gunzip(&packed)
        };
        assert_eq!(unpacked(b"users: []").unwrap(), b"users: []");
        assert_eq!(unpacked(&vec![0; CONFIG_DRIVE_BYTES_MAX + 1]), None);
        assert_eq!(gunzip(b"#cloud-config\n"), None);
    }
}

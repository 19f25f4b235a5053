//! The variable `ironic`, with the names and forms that Ironic gives its playbooks.

use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::{Deployment, ImageDownloadSource, ImageSpec, PartitionLayout};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_image::format;
use bessemer_secrets::Section;
use serde_json::{Value, json};

use super::directory::Directory;
use crate::http::origin;
use crate::steps::boot::image_request::prepare_request;
use crate::steps::boot::image_request::raw_source;
use crate::steps::common::context::{Context, values_of};
use crate::steps::common::job::{Failure, Job};

/// The free memory that a download needs beyond the image.
const SPARE_MIB: u64 = 10;

pub(super) fn of_node(directory: &Directory<'_>, address: &str) -> JsonMap {
    let Node { id, name, spec, .. } = directory.node;
    let mut all = JsonMap::new();
    all.insert(
        "nodes".into(),
        json!([{"name": id, "ip": address, "user": directory.user(), "extra": spec.extra}]),
    );
    let node = json!({
        "uuid": id,
        "name": name,
        "ip": address,
        "properties": spec.properties,
        "extra": spec.extra,
        "resource_class": spec.resource_class,
    });
    all.insert("node".into(), node);
    all.extend(
        spec.target_raid_config.as_ref().map(|it| ("raid_config".into(), json!(it.to_json()))),
    );
    all
}

pub(super) async fn of_deployment(
    context: &Context,
    job: &Job,
    node: &Node,
) -> Result<JsonMap, Failure> {
    let mut all = JsonMap::from_iter([("image".into(), Value::Null)]);
    let Some(deployment) = &node.deployment else { return Ok(all) };
    let spec = &deployment.spec;
    all.insert("deployment".into(), json!({"id": deployment.id}));
    if let Some(given) = &spec.image {
        all.insert("image".into(), Box::pin(image(context, job, node, deployment, given)).await?);
    }
    if !spec.root_device.is_empty() {
        all.insert(
            "root_device_hints".into(),
            spec.root_device.iter().map(|(name, value)| (name, hint(name, value))).collect(),
        );
    }
    if let Some(layout) = &spec.partitions {
        let asks_for_gpt = [&node.spec.instance_info, &node.spec.properties]
            .iter()
            .any(|it| it.get("capabilities").is_some_and(|it| it.to_string().contains("gpt")));
        let is_gpt = asks_for_gpt || node.machine.boot_mode == Some(BootMode::Uefi);
        all.insert(
            "partition_info".into(),
            partition_info(layout, is_gpt, spec.config_drive.is_some()),
        );
    }
    Ok(all)
}

/// Playbooks compare plain values.
fn hint(name: &str, value: &str) -> Value {
    let plain = value.strip_prefix("s== ").or_else(|| value.strip_prefix("== ")).unwrap_or(value);
    let typed =
        ["size", "rotational"].contains(&name).then(|| plain.to_ascii_lowercase().parse().ok());
    typed.flatten().unwrap_or_else(|| plain.into())
}

async fn image(
    context: &Context,
    job: &Job,
    node: &Node,
    deployment: &Deployment,
    given: &ImageSpec,
) -> Result<Value, Failure> {
    let spec = &deployment.spec;
    let mut image = if spec.image_download_source == ImageDownloadSource::Local {
        let mut request = prepare_request(context, node, given)?;
        request.digest_optional = false;
        let found =
            job.retry(async || context.images.prepare(job.trace, &request, &|_| {}).await).await?;
        let url =
            context.images.urls_for(deployment.id, &found).first().map(|url| format!("{url}/raw"));
        let resolved = found.resolved.unwrap_or_default();
        // The ramdisk does not know the cluster's authority; the checksum proves the content.
        let validates =
            if url.as_ref().is_some_and(|it| it.starts_with("https")) { "no" } else { "yes" };
        json!({
            "url": url,
            "disk_format": "raw",
            "checksum": format!("{}:{}", resolved.raw_hash_algo, resolved.raw_hash_value),
            "size_bytes": resolved.raw_size_bytes,
            "validate_certs": validates,
        })
    } else {
        let source = raw_source(context, job, spec).await?;
        // The machine may reach a server that the conductor cannot.
        let start = origin::peek(&source.url).await.ok();
        let detected =
            || Some(format::probe(&start.as_ref()?.content).check(None).ok()?.into_str());
        json!({
            "url": source.url,
            "disk_format": given.disk_format.map(|it| it.into_str()).or_else(detected),
            "checksum": format!("{}:{}", source.hash_algo, source.hash_value),
            "size_bytes": start.as_ref().and_then(|it| it.size_bytes),
            "validate_certs": "yes",
        })
    };
    image["source"] = given.source.as_str().into();
    image["type"] = if spec.partitions.is_some() { "partition" } else { "whole-disk" }.into();
    image["mem_req"] =
        ((image["size_bytes"].as_u64().unwrap_or_default() >> 20) + SPARE_MIB).into();
    let is_passed = |key: &str| key.starts_with("image_") && !key.contains("secret");
    for (key, value) in values_of(context, node, Section::InstanceInfo, is_passed)? {
        if let Some(name) = key.strip_prefix("image_").filter(|it| image.get(it).is_none()) {
            image[name] = value;
        }
    }
    Ok(image)
}

/// The root partition is last, so that the system can grow it.
fn partition_info(layout: &PartitionLayout, is_gpt: bool, has_config_drive: bool) -> Value {
    let mut info = json!({"label": if is_gpt { "gpt" } else { "msdos" }});
    if let Some(ephemeral) = &layout.ephemeral {
        info["ephemeral_format"] = ephemeral.format.into_str().into();
        info["preserve_ephemeral"] = if ephemeral.preserve { "yes" } else { "no" }.into();
    }
    let sizes_mib = [
        ("bios", is_gpt.then_some(1)),
        ("ephemeral", layout.ephemeral.as_ref().map(|it| u64::from(it.size_gib) << 10)),
        ("swap", layout.swap_mib.map(u64::from)),
        ("configdrive", has_config_drive.then_some(64)),
        ("root", layout.root_gib.map(|gib| u64::from(gib) << 10)),
    ];
    let mut start = 1;
    for ((name, mib), number) in
        sizes_mib.into_iter().filter(|it| it.1.is_some() || it.0 == "root").zip(1..)
    {
        let end = mib.map_or_else(|| "100%".to_owned(), |mib| format!("{}MiB", start + mib));
        info["partitions"][name] =
            json!({"number": number, "part_start": format!("{start}MiB"), "part_end": end});
        if is_gpt {
            info["partitions"][name]["name"] = name.into();
        }
        start += mib.unwrap_or_default();
    }
    let (name, flag) = if is_gpt { ("bios", "bios_grub") } else { ("root", "boot") };
    info["partitions"][name]["flags"] = json!([flag]);
    info
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_and_partitions_have_the_forms_that_playbooks_expect() {
        assert_eq!(
            [hint("serial", "s== 12"), hint("size", "== 40"), hint("rotational", "True")],
            [json!("12"), json!(40), json!(true)]
        );
        let layout = PartitionLayout { root_gib: Some(2), swap_mib: Some(100), ephemeral: None };
        let root =
            json!({"number": 3, "part_start": "165MiB", "part_end": "2213MiB", "flags": ["boot"]});
        assert_eq!(partition_info(&layout, false, true)["partitions"]["root"], root);
    }
}

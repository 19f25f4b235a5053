//! How images are written by hand, or by Ironic's agent.

use std::fs;
use std::time::Instant;

use anyhow::Context as _;
use bessemer_testkit::{binary, python};

use super::image::{Image, Qcow2};
use super::target::Disk;
use super::{Written, checked};
use crate::run;

const IRONIC_AGENT: &str = "ironic-python-agent==13.0.0";

/// `curl | dd` with the digest taken on the way.
pub(super) fn by_dd(image: &Image) -> anyhow::Result<Written> {
    let url = image.url("disk.raw");
    let script = format!(
        "set -eo pipefail; mkfifo \"$FILE\"; openssl dgst -sha256 -r \"$FILE\" >\"$FILE.sum\" & \
         curl -sSf {url} | tee \"$FILE\" | \
         dd of=\"$DISK\" bs=1M iflag=fullblock oflag=direct conv=notrunc,fsync status=none; \
         wait; read -r sum _ <\"$FILE.sum\"; rm \"$FILE\"; [ \"$sum\" = {sha256} ]",
        sha256 = image.raw_sha256,
    );
    by_shell(image, &script, image.raw_bytes)
}

/// `curl | zstd -d | dd`, which checks zstd's own checksum after it has written.
pub(super) fn by_zstd(image: &Image, zstd_bytes: u64) -> anyhow::Result<Written> {
    let script = format!(
        "set -eo pipefail; curl -sSf {} | zstd -dq | \
         dd of=\"$DISK\" bs=1M iflag=fullblock oflag=direct conv=notrunc,fsync status=none",
        image.url("disk.raw.zst"),
    );
    by_shell(image, &script, zstd_bytes)
}

/// bmaptool, which verifies and writes the mapped blocks, and leaves the others as they are.
pub(super) fn by_bmaptool(image: &Image, zstd_bytes: u64) -> anyhow::Result<Written> {
    let (map, url) = (image.directory.join("disk.bmap"), image.url("disk.raw.zst"));
    by_shell(image, &format!("bmaptool -q copy --bmap {map:?} {url} \"$DISK\""), zstd_bytes)
}

/// Download, digest, conversion to the disk.
pub(super) fn by_qemu(image: &Image, qcow2: &Qcow2) -> anyhow::Result<Written> {
    let Qcow2 { url, bytes, sha256 } = qcow2;
    let script = format!(
        "set -e; curl -sSf -o \"$FILE\" {url}; \
         sum=$(openssl dgst -sha256 -r \"$FILE\"); [ \"${{sum%% *}}\" = {sha256} ]; \
         qemu-img convert -f qcow2 -O raw -n -t none -T none \"$FILE\" \"$DISK\"; \
         sync \"$DISK\"; rm \"$FILE\"",
    );
    by_shell(image, &script, *bytes)
}

/// Raw streaming by ironic-python-agent, which is installed beside the bench. Like ours, it reports
/// its own duration.
pub(super) fn by_ironic_agent(image: &Image) -> anyhow::Result<Written> {
    let python = python(binary("bessemer").parent().context("no directory")?, IRONIC_AGENT);
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../peers/ironic/stream.py");
    let (url, sha256, said) =
        (image.url("disk.raw"), &image.raw_sha256, image.directory.join("peer.seconds"));
    let script = format!("{python:?} {program:?} {url} {sha256} \"$DISK\" >{said:?}");
    let written = by_shell(image, &script, image.raw_bytes)?;
    Ok(Written { seconds: fs::read_to_string(said)?.trim().parse()?, ..written })
}

fn by_shell(image: &Image, script: &str, wire_bytes: u64) -> anyhow::Result<Written> {
    let disk = Disk::make(&image.directory, image.raw_bytes)?;
    let (file, figures) = (image.directory.join("peer"), image.directory.join("peer.rss"));
    let variables = [format!("DISK={}", disk.path().display()), format!("FILE={}", file.display())];
    let began = Instant::now();
    run!(
        "env",
        &variables[0],
        &variables[1],
        "time",
        "-f",
        "%M",
        "-o",
        &figures,
        "bash",
        "-c",
        script,
    )?;
    let seconds = began.elapsed().as_secs_f64();
    let kibibytes = fs::read_to_string(figures)?;
    let peak_rss_bytes =
        kibibytes.trim().parse::<u64>().context("no measurement from `time`")? << 10;
    checked(image, &disk)?;
    Ok(Written { seconds, wire_bytes, peak_rss_bytes })
}

//! The settings that the machine needs, and the command for the next level.

use std::time::Duration;

use bessemer_domain::model::JsonMap;
use bessemer_domain::site::Site;
use bessemer_domain::site::settings::BOOT_SECONDS;
use bessemer_hardware::redfish::{Timeouts, transcript};
use bessemer_proto::v1;
use bessemer_wire::mask::{MASK, masked};
use serde_json::Value;

use super::disk_summary::{BLANK, DiskSummary};
use super::options::EXTERNAL;
use super::read::{Server, own_address};
use super::report::{Check, Level, Next, Outcome, Report};
use super::run::Run;

/// A limit should be this many times the time that was measured.
const MARGIN: u64 = 3;

pub(super) fn add(run: &Run<'_>, server: &Server, node: Option<&v1::Node>) {
    let mut report = run.report.borrow_mut();
    let keys = driver_info(run, server, &report);
    let network_boot = run.options.network_boot.as_deref();
    let network_boot = network_boot.or_else(|| server.offers("ISO").is_err().then_some("proxy"));
    let mut settings: Vec<_> =
        keys.iter().map(|(key, value)| format!("node enroll: {}", option(key, value))).collect();
    if let Some(range) = network_boot {
        settings.push("node set: --boot-interface ipxe".to_owned());
        settings.extend((range != EXTERNAL).then(|| format!("init: --network-boot {range}")));
    }
    settings.extend(run.options.bmc_address.map(|it| format!("init: --bmc-address {it}")));
    settings.extend(run.options.ports.iter().map(|it| format!("port create: {it}")));
    if run.options.network_data.is_some() {
        settings.push("node set: --network-data, as given here".to_owned());
    }
    if node.is_some() && report.disks.len() > 1 {
        let tested = run
            .options
            .overwrite
            .first()
            .map(String::as_str)
            .filter(|_| report.result(Check::Disk) == Outcome::Ok);
        let hint = quoted(&format!("serial={}", tested.unwrap_or("DISK-SERIAL")));
        settings.push(format!("node deploy: --root-device {hint}"));
    }
    if settings.is_empty() {
        settings.push("none so far".to_owned());
    }
    report.settings = settings;
    report.next = next(run, server, &report, &keys, network_boot).filter(|_| !run.has_timed_out());
}

/// The keys that were given, or that the measurements call for, with masked values.
fn driver_info(run: &Run<'_>, server: &Server, report: &Report) -> Vec<(String, String)> {
    let mut info = masked(&server.driver_info);
    info.remove("redfish_address");
    if run.options.username.is_some() {
        info.retain(|key, _| !["redfish_username", "redfish_password"].contains(&key.as_str()));
    }
    let slowest = transcript::read(|all| all.iter().filter_map(|it| it.elapsed).max());
    raise(&mut info, "redfish_request_timeout", Timeouts::default().request.as_secs(), slowest);
    let boot = report.row(Check::AgentBoot).filter(|it| it.result == Outcome::Ok);
    let boot = boot.and_then(|it| it.seconds).map(Duration::from_secs_f64);
    raise(
        &mut info,
        "boot_seconds",
        Site::default().setting(BOOT_SECONDS).unwrap_or_default(),
        boot,
    );
    let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    info.into_iter().map(|(key, value)| (key, text(value).replace(MASK, "SECRET"))).collect()
}

fn option(key: &str, value: &str) -> String {
    format!("--driver-info {}", quoted(&format!("{key}={value}")))
}

fn raise(info: &mut JsonMap, key: &str, default_seconds: u64, measured: Option<Duration>) {
    let needed = measured.unwrap_or_default().as_secs() * MARGIN;
    if needed > default_seconds {
        info.entry(key).or_insert_with(|| needed.next_multiple_of(60).into());
    }
}

/// `None` if the next level would fail where this one has.
fn next(
    run: &Run<'_>,
    server: &Server,
    report: &Report,
    keys: &[(String, String)],
    network_boot: Option<&str>,
) -> Option<Next> {
    let options = run.options;
    let passed = |check| (report.result(check) == Outcome::Ok).then_some(());
    let mut words = vec![format!("bessemer qualify {}", quoted(&options.bmc))];
    let mut push = |name: &str, value: Option<&str>| {
        words.extend(value.map(|it| format!("--{name} {}", quoted(it))));
    };
    let address = own_address(run, server).ok().map(|it| it.to_string());
    push("username", options.username.as_deref());
    for (name, path) in [
        ("password-file", &options.password_file),
        ("ramdisk-dir", &options.ramdisk_dir),
        ("network-data", &options.network_data),
    ] {
        push(name, path.as_ref().and_then(|it| it.to_str()));
    }
    push("address", address.as_deref());
    let bmc_address = options.bmc_address.map(|it| it.to_string());
    push("bmc-address", bmc_address.as_deref());
    push("network-boot", network_boot);
    push("timeout", options.timeout.map(|it| format!("{}s", it.as_secs().max(1))).as_deref());
    options.ports.iter().for_each(|it| push("port", Some(&it.to_string())));
    words.extend(keys.iter().map(|(key, it)| option(key, options.public_value(key).unwrap_or(it))));
    words.push(format!("--reboot {}", quoted(&server.serials[0])));
    let effect = match options.level() {
        Level::Read => {
            passed(Check::Enrollment)?;
            "Next, the level `boot`. It STOPS THE MACHINE, boots the agent, and writes to no disk.\n\
             With Secure Boot, its shim can raise the SBAT level, and very old boot loaders then no\n\
             longer start. Compare the serial number with the machine's label:"
                .to_owned()
        }
        Level::Boot => {
            passed(Check::Survey)?;
            let (serials, what) = disks_to_overwrite(&report.disks)?;
            words.extend(serials.iter().map(|it| format!("--overwrite {}", quoted(it))));
            format!("Next, the level `deploy`. It DESTROYS THE DATA on {what}:")
        }
        Level::Deploy => {
            passed(Check::Deployment)?;
            let serial = quoted(options.overwrite.first()?);
            words.push(format!("--overwrite {serial} --erase {serial}"));
            format!(
                "Next, the level `erase`. It ERASES all of disk {serial}, which can take hours:"
            )
        }
        Level::Erase => {
            passed(Check::Deployment)?;
            words = vec![format!("bessemer init --address {}", address?)];
            words.extend(bmc_address.map(|it| format!("--bmc-address {it}")));
            "Next, set up a site, and enroll the machine with the settings above:".to_owned()
        }
    };
    Some(Next { effect, command: words.join(" ") })
}

/// Among several disks, only a blank one is proposed, or else an array that has them all.
fn disks_to_overwrite(disks: &[DiskSummary]) -> Option<(Vec<&str>, String)> {
    let usable: Vec<_> = disks.iter().filter(|it| it.obstacle.is_none()).collect();
    let is_array = usable.len() > 1 && usable[0].array_members.len() + 1 == usable.len();
    let serials: Vec<_> = usable.iter().map(|it| it.serial.as_str()).collect();
    serials.first()?;
    Some(match usable.iter().find(|it| it.contents == BLANK || disks.len() == 1) {
        Some(disk) => (vec![&disk.serial], format!("disk {} ({})", disk.serial, disk.contents)),
        None if is_array => (serials.clone(), format!("the array of {}", serials.join(" and "))),
        None if usable.iter().any(|it| !it.array_members.is_empty()) => {
            let what = "the disk that you choose above.\nFor a disk of an array, repeat --overwrite \
                        for each member";
            (vec!["DISK-SERIAL"], what.to_owned())
        }
        None => (vec!["DISK-SERIAL"], "the disk that you choose above".to_owned()),
    })
}

/// A word for a POSIX shell.
fn quoted(word: &str) -> String {
    if !word.is_empty()
        && word.chars().all(|it| it.is_ascii_alphanumeric() || "-_./:=,@+".contains(it))
    {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

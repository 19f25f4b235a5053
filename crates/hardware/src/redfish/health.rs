//! Sensors (DSP0268, `Thermal`, `Power`, `Sensor`) and the event log (`LogService`).

use serde_json::Value;

use super::resource::{Resource, label};
use super::service::Service;
use crate::health::LOG_ENTRIES_MAX;
use crate::{HardwareError, Health, HealthReport, LogEntry, Sensor};

/// Maximum number of sensors to report.
const SENSORS_MAX: usize = 400;

/// Ids of the log services that hold hardware events, in order of preference.
const LOGS: [&str; 6] = ["IML", "PlatformLog", "SEL", "Log1", "EventLog", "Log"];

/// The arrays of `Thermal` and `Power`, with the property that has an entry's reading, and its
/// unit.
const READINGS: [(&str, &str, &str); 5] = [
    ("Temperatures", "ReadingCelsius", "Cel"),
    ("Fans", "Reading", ""),
    ("Voltages", "ReadingVolts", "V"),
    ("PowerControl", "PowerConsumedWatts", "W"),
    ("PowerSupplies", "PowerInputWatts", "W"),
];

fn health(value: &Value) -> Option<Health> {
    match value.as_str()? {
        "OK" => Some(Health::Ok),
        "Warning" => Some(Health::Warning),
        "Critical" => Some(Health::Critical),
        _ => None,
    }
}

pub(super) fn overall(system: &Resource) -> Option<Health> {
    health(&system.body["Status"]["HealthRollup"]).max(health(&system.body["Status"]["Health"]))
}

/// The health of a system and its GPU baseboards, without sensors and log.
pub(super) async fn of_systems(
    service: &Service,
    system: &Resource,
    baseboards: &[Resource],
) -> Result<HealthReport, HardwareError> {
    let mut report = HealthReport { health: overall(system), ..HealthReport::default() };
    for baseboard in baseboards {
        let processors = service.members(baseboard, "/Processors").await?;
        for part in processors.iter().chain([baseboard]).filter(|part| !part.is_absent()) {
            if let Some(health) = overall(part).filter(|health| *health != Health::Ok) {
                report.health = report.health.max(Some(health));
                report.faulty_parts.push((part.id(), health));
            }
        }
    }
    Ok(report)
}

/// Adds the sensors and the log.
pub(super) async fn with_details(
    service: &Service,
    system: &Resource,
    report: HealthReport,
) -> Result<HealthReport, HardwareError> {
    Ok(HealthReport {
        sensors: sensors(service, system).await?,
        log: log(service, system).await?,
        ..report
    })
}

/// `Thermal` and `Power` have all readings in two requests. Only BMCs without them are asked for
/// each sensor.
async fn sensors(service: &Service, system: &Resource) -> Result<Vec<Sensor>, HardwareError> {
    let mut sensors = Vec::new();
    let mut all_chassis = service.each(&system.links("/Links/Chassis")?).await?;
    for chassis in &all_chassis {
        for pointer in ["/Thermal", "/Power"] {
            let Some(resource) = service.linked(chassis, pointer).await? else { continue };
            for (array, reading, unit) in READINGS {
                sensors.extend(
                    resource.body[array]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(|it| sensor(it, reading, unit)),
                );
            }
        }
    }
    if sensors.is_empty() {
        // OpenBMC has a chassis for each board, and links the system to only one.
        if service
            .manager(system)
            .await?
            .is_some_and(|manager| manager.amount("/Links/ManagerForServers@odata.count") <= 1)
        {
            all_chassis = service.members(&service.root().await?, "/Chassis").await?;
        }
        for chassis in &all_chassis {
            if sensors.len() < SENSORS_MAX {
                sensors.extend(
                    service
                        .members(chassis, "/Sensors")
                        .await?
                        .iter()
                        .filter_map(|it| sensor(&it.body, "Reading", "")),
                );
            }
        }
    }
    sensors.truncate(SENSORS_MAX);
    Ok(sensors)
}

fn sensor(entry: &Value, reading: &str, unit: &str) -> Option<Sensor> {
    let (value, health) = (entry[reading].as_f64(), health(&entry["Status"]["Health"]));
    if entry["Status"]["State"] == "Absent" || (value.is_none() && health.is_none()) {
        return None;
    }
    let name = ["/Name", "/FanName", "/MemberId", "/Id"]
        .map(|pointer| label(entry, pointer))
        .into_iter()
        .find(|name| !name.is_empty())?;
    let unit = match label(entry, "/ReadingUnits").as_str() {
        "" => unit.to_owned(),
        "Percent" => "%".to_owned(),
        own => own.to_owned(),
    };
    Some(Sensor { name, value, unit, health })
}

async fn log(service: &Service, system: &Resource) -> Result<Vec<LogEntry>, HardwareError> {
    let mut logs = service.members(system, "/LogServices").await?;
    if let Some(manager) = service.manager(system).await? {
        logs.extend(service.members(&manager, "/LogServices").await?);
    }
    for id in LOGS {
        let Some(log) = logs.iter().find(|log| log.id().eq_ignore_ascii_case(id)) else { continue };
        let Some(first) = service.linked(log, "/Entries").await? else { continue };
        let pages = service.pages(first).await?;
        let mut entries: Vec<_> = pages
            .iter()
            .filter_map(|page| page.body["Members"].as_array())
            .flatten()
            .cloned()
            .collect();
        if entries.iter().all(|entry| entry.get("Message").is_none()) {
            // Only links, of which the last are the newest.
            let paths: Vec<_> = entries
                .iter()
                .rev()
                .take(LOG_ENTRIES_MAX)
                .rev()
                .map(|entry| label(entry, "/@odata.id"))
                .collect();
            entries = service.each(&paths).await?.into_iter().map(|entry| entry.body).collect();
        }
        let mut entries: Vec<_> = entries.iter().map(entry).collect();
        // BMCs differ in the order.
        entries.sort_by(|one, other| one.at.cmp(&other.at));
        if !entries.is_empty() {
            return Ok(entries.into_iter().rev().take(LOG_ENTRIES_MAX).collect());
        }
    }
    Ok(Vec::new())
}

fn entry(entry: &Value) -> LogEntry {
    let mut message = label(entry, "/Message");
    // AMI gives the raw event data.
    if message.is_empty() || message.starts_with("0x") {
        message =
            format!("{} {} {message}", label(entry, "/SensorType"), label(entry, "/EntryCode"))
                .trim()
                .to_owned();
    }
    LogEntry { at: label(entry, "/Created"), severity: health(&entry["Severity"]), message }
}

//! Sensors and the system event log, from the lists that `ipmitool` prints.

use super::tool::Tool;
use crate::health::{LOG_ENTRIES_MAX, printable};
use crate::{HardwareError, Health, HealthReport, LogEntry, Sensor};

const UNITS: [(&str, &str); 5] =
    [("degrees C", "Cel"), ("Volts", "V"), ("Amps", "A"), ("Watts", "W"), ("percent", "%")];

/// The states of discrete sensors as `ipmitool` prints them, in lower case (IPMI 2.0, tables 42-2
/// and 42-3). A state is of the first class that has a part of its text.
const STATES: [(Health, &[&str]); 4] = [
    (Health::Ok, &["deasserted", "limit not exceeded", "no fault", "transition to ok"]),
    (
        Health::Critical,
        &[
            "failure detected",
            "ac lost",
            "input lost",
            "ierr",
            "thermal trip",
            "frb",
            "uncorrectable",
            "machine check",
            "fatal",
            "drive fault",
            "in failed array",
            "to critical",
            "non-recoverable",
            "insufficient resources",
            "critical overtemperature",
            "memory scrub failed",
            "power unit failure",
            "soft-power control failure",
            "interlock power down",
            "240va power down",
            "pci perr",
            "pci serr",
            "failed",
        ],
    ),
    (
        Health::Warning,
        &[
            "predictive failure",
            "redundancy lost",
            "redundancy degraded",
            "non-redundant",
            "config error",
            "configuration error",
            "correctable",
            "throttled",
            "out-of-range",
            "in critical array",
            "rebuild",
            "limit exceeded",
            "non-critical",
            "degraded",
            "parity",
            "intrusion",
            "fault",
            "log full",
            "log almost full",
            "performance lags",
            "memory device disabled",
        ],
    ),
    (
        Health::Ok,
        &[
            "presence detected",
            "present",
            "absent",
            "fully redundant",
            "connected",
            "hot spare",
            "device enabled",
            "performance met",
            "transition to running",
            "s0/g0",
            "s5/g2",
            "power off/down",
            "legacy on",
            "legacy off",
        ],
    ),
];

pub(super) async fn read(tool: &Tool) -> Result<HealthReport, HardwareError> {
    let list = async |command: &[&str]| match tool.run(command).await {
        // A BMC need not have sensors or a log.
        Err(error) if !error.is_retryable() => Ok(String::new()),
        output => output,
    };
    let sensors: Vec<_> = list(&["sdr", "elist"]).await?.lines().filter_map(sensor).collect();
    let log = list(&["sel", "elist", "last", &LOG_ENTRIES_MAX.to_string()])
        .await?
        .lines()
        .rev()
        .filter_map(entry)
        .collect();
    Ok(HealthReport {
        health: sensors.iter().filter_map(|sensor| sensor.health).max(),
        faulty_parts: Vec::new(),
        sensors,
        log,
    })
}

/// `CPU1 Temp | 01h | ok | 3.1 | 45 degrees C`
pub(crate) fn sensor(line: &str) -> Option<Sensor> {
    let [name, _, status, _, reading] = line.split('|').map(str::trim).collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let health = match status {
        "ok" => Health::Ok,
        "nc" | "lnc" | "unc" => Health::Warning,
        "cr" | "lcr" | "ucr" | "nr" | "lnr" | "unr" => Health::Critical,
        _ => return None,
    };
    let measured =
        reading.split_once(' ').and_then(|(value, unit)| Some((value.parse::<f64>().ok()?, unit)));
    let unit = measured.map_or("", |(_, unit)| {
        UNITS.iter().find(|(long, _)| *long == unit).map_or(unit, |(_, short)| short)
    });
    Some(Sensor {
        name: printable(name),
        value: measured.map(|(value, _)| value),
        unit: printable(unit),
        health: if measured.is_none() && health == Health::Ok {
            judge(reading)
        } else {
            Some(health)
        },
    })
}

/// The health of a discrete sensor, whose status is `ok` whatever its states are. `None` if a
/// state is unknown, unless another one is a fault.
fn judge(states: &str) -> Option<Health> {
    let states = states.to_ascii_lowercase();
    let class = |state: &str| {
        STATES.iter().find(|(_, parts)| parts.iter().any(|it| state.contains(it))).map(|it| it.0)
    };
    let classes: Vec<_> = states.split(", ").filter(|it| !it.is_empty()).map(class).collect();
    let worst = classes.iter().flatten().copied().max().unwrap_or(Health::Ok);
    (worst != Health::Ok || !classes.contains(&None)).then_some(worst)
}

/// `1a | 05/12/2024 | 10:22:01 | Power Supply PS1 | Failure detected | Asserted`
pub(crate) fn entry(line: &str) -> Option<LogEntry> {
    let [_, date, time, ref message @ ..] = line.split('|').map(str::trim).collect::<Vec<_>>()[..]
    else {
        return None;
    };
    Some(LogEntry {
        at: printable(&format!("{date} {time}")),
        severity: None,
        message: printable(&message.join(": ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discrete_sensor_is_judged_by_its_states() {
        for (states, expected) in [
            ("", Some(Health::Ok)),
            ("Presence detected", Some(Health::Ok)),
            ("Presence detected, Failure detected", Some(Health::Critical)),
            ("Presence detected, Power Supply AC lost", Some(Health::Critical)),
            ("Drive Present, Drive Fault", Some(Health::Critical)),
            ("Uncorrectable ECC", Some(Health::Critical)),
            ("Correctable ECC", Some(Health::Warning)),
            ("Transition to Non-critical from OK", Some(Health::Warning)),
            ("Redundancy Lost", Some(Health::Warning)),
            ("Predictive Failure Deasserted", Some(Health::Ok)),
            ("Presence detected, State Asserted", None),
            ("0x04", None),
        ] {
            let line = format!("PS1 Status | C8h | ok | 10.1 | {states}");
            assert_eq!(sensor(&line).unwrap().health, expected, "{states}");
        }
    }

    #[test]
    fn lines_of_ipmitool_are_parsed() {
        let hot = sensor("CPU1 Temp        | 01h | ucr |  3.1 | 96 degrees C").unwrap();
        assert_eq!(
            (hot.name.as_str(), hot.value, hot.unit.as_str(), hot.health),
            ("CPU1 Temp", Some(96.0), "Cel", Some(Health::Critical))
        );
        assert_eq!(sensor("PS1 Status | C8h | ok | 10.1 | Presence detected").unwrap().value, None);
        assert_eq!(sensor("FAN2 | 42h | ns | 29.2 | No Reading"), None);
        let failure =
            entry("  1a | 05/12/2024 | 10:22:01 | Power Supply PS1 | Failure detected | Asserted")
                .unwrap();
        assert_eq!(
            (failure.at.as_str(), failure.message.as_str()),
            ("05/12/2024 10:22:01", "Power Supply PS1: Failure detected: Asserted")
        );
        assert_eq!(entry("SEL has no entries"), None);
    }
}

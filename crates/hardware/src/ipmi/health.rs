//! Sensors and the system event log, from the lists that `ipmitool` prints.

use super::tool::Tool;
use crate::health::{LOG_ENTRIES_MAX, printable};
use crate::{HardwareError, Health, HealthReport, LogEntry, Sensor};

const UNITS: [(&str, &str); 5] =
    [("degrees C", "Cel"), ("Volts", "V"), ("Amps", "A"), ("Watts", "W"), ("percent", "%")];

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
        sensors,
        log,
    })
}

/// `CPU1 Temp | 01h | ok | 3.1 | 45 degrees C`
fn sensor(line: &str) -> Option<Sensor> {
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
        health: Some(health),
    })
}

/// `1a | 05/12/2024 | 10:22:01 | Power Supply PS1 | Failure detected | Asserted`
fn entry(line: &str) -> Option<LogEntry> {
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

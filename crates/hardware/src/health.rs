//! A machine's sensors and event log, as its BMC reports them.

/// Maximum number of log entries to read.
pub(crate) const LOG_ENTRIES_MAX: usize = 20;

/// The most parts and sensors that a cause names.
const CAUSES_MAX: usize = 4;

/// The condition of a machine or a component, or the severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Normal.
    Ok,
    /// Needs attention.
    Warning,
    /// Needs attention now.
    Critical,
}

/// The sensors and the event log.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HealthReport {
    /// The worst health of the machine's components.
    pub health: Option<Health>,
    /// The sensors that have a reading or a health.
    pub sensors: Vec<Sensor>,
    /// The latest entries of the system event log, newest first.
    pub log: Vec<LogEntry>,
    /// The parts of a GPU baseboard that are not `OK`, each with its health.
    pub faulty_parts: Vec<(String, Health)>,
}

impl HealthReport {
    /// What explains a health other than `OK`: the parts and sensors that have it, and the newest
    /// entry of the log with that severity.
    #[must_use]
    pub fn cause(&self) -> Option<String> {
        let health = self.health.filter(|health| *health != Health::Ok)?;
        let parts = self.faulty_parts.iter().filter(|part| part.1 == health).map(|part| &part.0);
        let sensors = self.sensors.iter().filter(|it| it.health == Some(health)).map(|it| &it.name);
        let entry = self.log.iter().find(|entry| entry.severity == Some(health));
        let words = parts.chain(sensors).take(CAUSES_MAX).chain(entry.map(|entry| &entry.message));
        let words = Vec::from_iter(words.map(String::as_str));
        (!words.is_empty()).then(|| printable(&words.join("; ")))
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Sensor {
    /// The BMC's name for it.
    pub name: String,
    pub value: Option<f64>,
    /// `Cel`, `RPM`, `%`, `V`, `A`, `W`, or the BMC's own word.
    pub unit: String,
    /// The BMC's judgement of the reading.
    pub health: Option<Health>,
}

/// An entry of the event log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The time by the BMC's clock, in its format.
    pub at: String,
    pub severity: Option<Health>,
    pub message: String,
}

/// Text from a BMC, limited in length and without control characters.
pub(crate) fn printable(text: &str) -> String {
    text.trim().chars().filter(|letter| !letter.is_control()).take(300).collect()
}

//! Reports baselines that cannot be used, and the nodes that differ from theirs.

use bessemer_domain::State;
use bessemer_domain::firmware::baseline::Drift;
use bessemer_domain::firmware::queries::unusable_baselines;

use super::finding::{Finding, Severity, examples};

/// Only a site that sets `firmware.baselines` has findings.
pub(super) fn findings(state: &State) -> Vec<Finding> {
    if state.baseline_names().next().is_none() {
        return Vec::new();
    }
    let warning = |message, advice: &str| Finding {
        severity: Severity::Warning,
        about: "firmware",
        message,
        advice: advice.to_owned(),
    };
    let advice = "correct it with `bessemer cluster settings` or `bessemer runbook`";
    let mut findings: Vec<_> = unusable_baselines(state).map(|it| warning(it, advice)).collect();
    let drifted = state.nodes().filter(|node| state.drift(node) == Some(Drift::Different));
    let labels: Vec<_> = drifted.map(|node| node.label()).collect();
    if !labels.is_empty() {
        let labels: Vec<_> = labels.iter().map(String::as_str).collect();
        let message = format!("{}: the firmware differs from the baseline", examples(&labels));
        findings.push(warning(message, "`bessemer firmware status` shows what differs"));
    }
    findings
}

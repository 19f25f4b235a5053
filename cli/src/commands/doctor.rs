//! `bessemer doctor`: checks all reachable components, and suggests fixes.

use bessemer_proto::v1::{Finding, GetDiagnosisRequest};
use console::style;
use serde_json::Value;

use crate::failure::Failure;
use crate::output::{escaped, json, print_unescaped};
use crate::session::Session;

/// `doctor`.
#[derive(Debug, clap::Args)]
pub(crate) struct Doctor {}

impl Doctor {
    /// Prints the findings, and fails if any is a problem.
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let findings = findings(session).await?;
        if session.format.is_data() {
            session.format.data(&data(&findings))?;
        } else {
            print_unescaped(&findings.iter().map(lines).collect::<String>())?;
        }
        match findings.iter().filter(|finding| finding.severity == "problem").count() {
            0 => Ok(()),
            1 => Err(Failure::failed("there is 1 problem")),
            count => Err(Failure::failed(format!("there are {count} problems"))),
        }
    }
}

pub(crate) async fn findings(session: &Session) -> Result<Vec<Finding>, Failure> {
    Ok(session.client.get_diagnosis(GetDiagnosisRequest::default()).await?.findings)
}

pub(crate) fn data(findings: &[Finding]) -> Vec<Value> {
    findings.iter().map(json).collect()
}

fn lines(finding: &Finding) -> String {
    let severity = match finding.severity.as_str() {
        "ok" => style("ok     ").green(),
        "warning" => style("warning").yellow(),
        "unknown" => style("unknown").dim(),
        _ => style("problem").red(),
    };
    let about = if finding.about == "members" { "API" } else { &finding.about };
    let mut lines = format!("{severity}  {about:<10}  {}\n", escaped(&finding.message));
    if !finding.advice.is_empty() {
        lines.push_str(&format!("{:21}{}\n", "", escaped(&finding.advice)));
    }
    lines
}

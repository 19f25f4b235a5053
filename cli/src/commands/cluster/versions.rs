//! The feature level and the version of each process.

use std::collections::BTreeSet;

use bessemer_client::{Client, Error};
use bessemer_domain::FeatureLevel;
use bessemer_proto::v1::{GetVersionsRequest, Versions};
use tonic::Code;

use crate::output::Table;

/// `None` if the member is too old to report versions.
pub(crate) async fn fetch(client: &Client) -> Result<Option<Versions>, Error> {
    match client.get_versions(GetVersionsRequest::default()).await {
        // With TLS, a member denies the RPCs that it does not know.
        Err(Error::Refused(refusal))
            if matches!(refusal.code, Code::Unimplemented | Code::PermissionDenied) =>
        {
            Ok(None)
        }
        response => response.map(Some),
    }
}

pub(crate) fn feature_level(versions: Option<&Versions>) -> String {
    match versions {
        None => "unknown: this API service is too old to report it".to_owned(),
        Some(versions) if versions.feature_level < FeatureLevel::CURRENT.0 => format!(
            "{}; to upgrade the site to {}, install that version on every host and run `bessemer cluster upgrade`",
            versions.feature_level,
            env!("CARGO_PKG_VERSION")
        ),
        Some(versions) => {
            let known = versions.processes.iter().map(|it| &it.version).filter(|it| !it.is_empty());
            let advice = if known.collect::<BTreeSet<_>>().len() > 1 {
                "; the processes run different versions, so run `bessemer cluster upgrade`"
            } else {
                ""
            };
            format!("{}{advice}", versions.feature_level)
        }
    }
}

pub(crate) fn table(versions: &Versions) -> String {
    let mut table = Table::new(["PROCESS", "NAME", "VERSION"]);
    for process in &versions.processes {
        let version = match process.version.as_str() {
            "" => format!("unknown: {}", process.error),
            version => version.to_owned(),
        };
        let kind = if process.kind == "member" { "API service" } else { &process.kind };
        table.row(vec![kind.to_owned(), process.name.clone(), version]);
    }
    table.render()
}

//! The feature level and the version of each process.

use bessemer_client::{Client, Error};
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
        None => "unknown: this member is too old to report it".to_owned(),
        Some(versions) if versions.feature_level < versions.supported_feature_level => format!(
            "{}; rises to {} when all members and conductors are upgraded",
            versions.feature_level, versions.supported_feature_level
        ),
        Some(versions) => versions.feature_level.to_string(),
    }
}

pub(crate) fn table(versions: &Versions) -> String {
    let mut table = Table::new(["PROCESS", "NAME", "VERSION"]);
    for process in &versions.processes {
        let version = match process.version.as_str() {
            "" => format!("unknown: {}", process.error),
            version => version.to_owned(),
        };
        table.row(vec![process.kind.clone(), process.name.clone(), version]);
    }
    table.render()
}

//! `bessemer version`.

use serde_json::json;

use super::cluster::versions;
use crate::failure::Failure;
use crate::output::{Format, fields, json, print};
use crate::session::Session;

const OWN: &str = env!("CARGO_PKG_VERSION");

#[derive(Debug, clap::Args)]
pub(crate) struct Version {
    /// Show only this program's version, and contact no site.
    #[arg(long)]
    client: bool,
}

impl Version {
    /// This program's version is printed even if the cluster does not respond.
    pub(crate) async fn run(
        self,
        session: impl FnOnce() -> Result<Session, Failure>,
        format: Format,
    ) -> Result<(), Failure> {
        let mut lines = vec![("Client", OWN.to_owned())];
        let mut data = json!({ "client": OWN });
        let mut processes = String::new();
        let ask = async { Ok(versions::fetch(&session()?.client).await?) };
        let asked: Option<Result<_, Failure>> = if self.client { None } else { Some(ask.await) };
        if let Some(Ok(found)) = &asked {
            lines.push(("Feature level", versions::feature_level(found.as_ref())));
            processes.extend(found.iter().map(|it| format!("\n{}", versions::table(it))));
            data["cluster"] = found.as_ref().map(json).unwrap_or_default();
        }
        if format.is_data() {
            format.data(&data)?;
        } else {
            print(&(fields(&lines) + &processes))?;
        }
        asked.transpose().map(drop)
    }
}

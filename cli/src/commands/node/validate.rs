//! `node validate`.

use bessemer_proto::v1::{InterfaceVerdict, ValidateNodeRequest};

use super::deploy::DeploymentArguments;
use crate::failure::Failure;
use crate::output::{Column, View};
use crate::session::Session;

/// `node validate`.
#[derive(Debug, clap::Args)]
pub(crate) struct Validate {
    /// Name or id
    node: String,
    /// Deployment to validate. Default: the node's `instance_info`, or its current deployment.
    #[arg(long, value_name = "URL|PATH|NAME|ID", help_heading = "Image")]
    image: Option<String>,
    #[command(flatten)]
    details: DeploymentArguments,
}

const VERDICTS: View<InterfaceVerdict> = View {
    columns: &[
        Column { title: "INTERFACE", wide: false, cell: |verdict, _| verdict.interface.clone() },
        Column { title: "RESULT", wide: false, cell: |verdict, _| verdict.result.to_string() },
        Column { title: "REASON", wide: false, cell: |verdict, _| verdict.reason.clone() },
    ],
    name: |verdict| verdict.interface.clone(),
    fields: |verdict, _| vec![("Interface", verdict.interface.clone())],
};

impl Validate {
    /// Prints the result, and fails if validation does.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let is_given = self.image.is_some() || !self.details.is_bare();
        let deployment = match is_given {
            true => Some(self.details.spec(self.image.as_deref())?),
            false => None,
        };
        let request = ValidateNodeRequest { node: self.node, deployment };
        let verdicts = session.client.validate_node(request).await?.interfaces;
        session.format.list(&verdicts, &VERDICTS)?;
        let failed: Vec<_> =
            verdicts.iter().filter(|it| !it.result).map(|it| it.interface.as_str()).collect();
        if failed.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(format!("would not work: {}", failed.join(", "))))
    }
}

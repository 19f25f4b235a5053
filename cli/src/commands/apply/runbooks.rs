//! Creates and replaces the runbooks of manifests.

use bessemer_proto::v1::{
    CreateTemplateRequest, GetTemplateRequest, TemplateSpec, UpdateTemplateRequest,
};

use super::Planned;
use super::plan::found;
use crate::failure::Failure;
use crate::files::manifests::Runbook;
use crate::session::Session;

/// What a manifest does to its runbook.
pub(super) enum Change {
    None,
    Create(TemplateSpec),
    /// Replaces the runbook if it still has this version.
    Replace(TemplateSpec, u64),
}

impl Change {
    /// A stored password is masked, so a runbook that has one is replaced each time.
    pub(super) async fn of(session: &Session, runbook: &Runbook) -> Result<Self, Failure> {
        let new = runbook.spec_over(None);
        let request = GetTemplateRequest {
            template: new.name.clone(),
            kind: new.kind.clone(),
            stale_ok: false,
        };
        let Some(current) = found(session.client.get_template(request).await)? else {
            return Ok(Self::Create(new));
        };
        let wanted = runbook.spec_over(current.spec.as_ref());
        let is_same = Some(&wanted) == current.spec.as_ref();
        Ok(if is_same { Self::None } else { Self::Replace(wanted, current.version) })
    }

    pub(super) fn planned(&self, runbook: &Runbook) -> Planned {
        let steps = match self {
            Self::None => Vec::new(),
            Self::Create(_) => vec!["create it".to_owned()],
            Self::Replace(..) => vec!["replace it".to_owned()],
        };
        Planned { name: format!("runbook/{}", runbook.name()), steps, ..Planned::default() }
    }

    pub(super) async fn make(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::None => {}
            Self::Create(spec) => {
                let request = CreateTemplateRequest { spec: Some(spec), ..Default::default() };
                session.client.create_template(request).await?;
            }
            Self::Replace(spec, version) => {
                let template = spec.name.clone();
                let request = UpdateTemplateRequest {
                    template,
                    version,
                    spec: Some(spec),
                    ..Default::default()
                };
                session.client.update_template(request).await?;
            }
        }
        Ok(())
    }
}

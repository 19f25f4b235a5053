//! Copies the resources that belong to no node: chassis, deploy templates and runbooks.

use bessemer_proto::v1;
use serde_json::Value;

use super::run::{Outcome, Run};
use crate::commands::import::item::{has_mask, text};
use crate::commands::import::skip::Skip;
use crate::files::inventory::node::message;

impl Run<'_> {
    pub(super) async fn chassis(&self, item: &Value) -> Outcome {
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let request = v1::CreateChassisRequest {
            id: id.clone(),
            spec: Some(message(item, &["description", "extra"])?),
            ..Default::default()
        };
        self.ensure(
            client.get_chassis(v1::GetChassisRequest { chassis: id, stale_ok: false }),
            client.create_chassis(request),
        )
        .await
    }

    pub(super) async fn template(&self, kind: &str, item: &Value) -> Outcome {
        let by_name = v1::GetTemplateRequest {
            template: text(item, "name"),
            kind: kind.to_owned(),
            stale_ok: false,
        };
        let own = if self.is_pilot() {
            self.session.client.get_template(by_name).await.ok()
        } else {
            None
        };
        if has_mask(&item["steps"]) {
            if own.is_some() {
                return Ok(false);
            }
            return Err(Skip::MaskedSteps);
        }
        let mut steps: Vec<_> = item["steps"].as_array().into_iter().flatten().collect();
        steps.sort_by_key(|step| step["order"].as_u64());
        let spec = v1::TemplateSpec {
            kind: kind.to_owned(),
            defer_checks: true,
            orders: steps
                .iter()
                .filter_map(|step| u32::try_from(step["order"].as_u64()?).ok())
                .collect(),
            steps: steps
                .iter()
                .map(|step| message(step, &["interface", "step", "args", "priority"]))
                .collect::<Result<_, _>>()?,
            ..message(item, &["name", "description", "traits", "owner", "extra", "public"])?
        };
        let steps_of = |spec| bessemer_wire::template::spec_from_proto(spec).map(|it| it.steps);
        let steps = steps_of(Some(&spec))?;
        if own.as_ref().is_some_and(|own| steps_of(own.spec.as_ref()) != Ok(steps)) {
            self.lost(&kind.replace('_', " "), item, "its steps, which differ from those here")
                .map_err(Skip::Failed)?;
        }
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let request =
            v1::CreateTemplateRequest { id: id.clone(), spec: Some(spec), ..Default::default() };
        self.ensure(
            client.get_template(v1::GetTemplateRequest { template: id, ..Default::default() }),
            client.create_template(request),
        )
        .await
    }
}

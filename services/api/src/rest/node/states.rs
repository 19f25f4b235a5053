//! `…/states`: a node's states, and power and provision requests.

use std::collections::BTreeMap;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use bessemer_domain::node::{Node, Verb};
use bessemer_domain::order::{DeployRequest, DeployVerb, Origin};
use bessemer_proto::v1;
use bessemer_wire::deployment::input_from_proto;
use bessemer_wire::step_list;
use serde_json::{Map, Value};

use super::fields::{NODE, STATES};
use super::{config_drive, reference};
use crate::handlers::api::{Api, Freshness};
use crate::handlers::instance_info::{self, Malformed, ProvisionExtras, has_stored_drive};
use crate::handlers::node::order::{Checks, OrderRequest, Requested};
use crate::handlers::project::{View, check_replacement, view};
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::resource::Context;
use crate::rest::value::{Fields, flag};
use crate::rest::{Shared, answer};

/// The microversion that introduced soft power actions and timeouts.
const SOFT_POWER_SINCE: u16 = 27;

/// `GET /v1/nodes/{node}/states`
pub(in crate::rest) async fn show(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let node = reference(&node)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = &*view(asked.project(), &state, node.find(&state)?);
    let context = Context { state: &state, asked: &asked };
    let columns = NODE.all(asked.version).into_iter().filter(|it| STATES.contains(&it.name));
    let states = columns.map(|field| (field.name, (field.show)(node, &context)));
    Ok(answer::ok(&states.collect::<BTreeMap<_, _>>()))
}

/// `PUT /v1/nodes/{node}/states/power`
pub(in crate::rest) async fn power(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<Response, Fault> {
    let mut request = body.object()?;
    let target = match take_text(&mut request, "target")?.as_str() {
        "power on" => v1::PowerTarget::On,
        "power off" => v1::PowerTarget::Off,
        "rebooting" => v1::PowerTarget::Reboot,
        "soft power off" | "soft rebooting" if asked.version.0 < SOFT_POWER_SINCE => {
            return Err(Fault::since("soft power off", SOFT_POWER_SINCE));
        }
        "soft power off" => v1::PowerTarget::SoftOff,
        "soft rebooting" => v1::PowerTarget::SoftReboot,
        other => {
            return Err(Fault::bad_request(format!(
                "target `{other}` is not one of: power on, power off, rebooting, soft power off, soft rebooting"
            )));
        }
    };
    let limit_seconds = match request.remove("timeout") {
        None | Some(Value::Null) => 0,
        Some(_) if asked.version.0 < SOFT_POWER_SINCE => {
            return Err(Fault::since("timeout", SOFT_POWER_SINCE));
        }
        Some(seconds) => {
            let whole = seconds.as_u64().and_then(|it| u32::try_from(it).ok()).filter(|it| *it > 0);
            let wrong =
                || Fault::bad_request(format!("timeout `{seconds}` is not a number of seconds"));
            whole.ok_or_else(wrong)?
        }
    };
    Fields(request).only(&[])?;
    let message = v1::SetNodePowerRequest {
        limit_seconds,
        command_id: asked.command_id(&body.0, ""),
        node: reference(&node)?.to_string(),
        version: asked.expected_version(),
        target: target.into(),
        boot_device: String::new(),
    };
    rest.api.queue_node_power(&asked.requester(), message).await?;
    Ok(accepted(&asked, &node))
}

/// Each target of a provision request: its name, its verb, and the first API version that has it.
const TARGETS: &[(&str, Verb, u16)] = &[
    ("abort", Verb::Abort, 13),
    ("active", Verb::Deploy, 1),
    ("adopt", Verb::Adopt, 17),
    ("clean", Verb::Clean, 15),
    ("deleted", Verb::Undeploy, 1),
    ("deploy", Verb::Deploy, 73),
    ("inspect", Verb::Inspect, 6),
    ("manage", Verb::Manage, 4),
    ("provide", Verb::Provide, 4),
    ("rebuild", Verb::Rebuild, 1),
    ("rescue", Verb::Rescue, 38),
    ("service", Verb::Service, 87),
    ("undeploy", Verb::Undeploy, 73),
    ("unhold", Verb::Unhold, 85),
    ("unrescue", Verb::Unrescue, 38),
];

/// The microversions that introduced parts of a provision request.
const CLEAN_STEPS_SINCE: u16 = 15;
const REBUILD_CONFIG_DRIVE_SINCE: u16 = 35;
const CONFIG_DRIVE_DOCUMENTS_SINCE: u16 = 56;
const VENDOR_DATA_SINCE: u16 = 59;
const DEPLOY_STEPS_SINCE: u16 = 69;
const RUNBOOK_SINCE: u16 = 92;

/// `PUT /v1/nodes/{node}/states/provision`
pub(in crate::rest) async fn provision(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<Response, Fault> {
    let mut request = body.object()?;
    let target = take_text(&mut request, "target")?;
    let verb = verb_of(&target, asked.version.0)?;
    let (drive, deploy_steps) = brought(&mut request, &target, asked.version.0)?;
    let mut only = |field: &str, targets: &[&str]| {
        let value = request.remove(field).unwrap_or_default();
        if value.is_null() || targets.contains(&target.as_str()) {
            return Ok(value);
        }
        let targets = targets.join("`, `");
        Err(Fault::bad_request(format!("{field} is only for target `{targets}`")))
    };
    let clean_steps = only("clean_steps", &["clean"])?;
    let service_steps = only("service_steps", &["service"])?;
    let rescue_password = only("rescue_password", &["rescue"])?;
    let runbook = runbook(&only("runbook", &["clean", "service"])?, asked.version.0)?;
    // Ignored, because the agent is only ever booted for steps that need it.
    flag("disable_ramdisk", &only("disable_ramdisk", &["clean", "service"])?)?;
    Fields(request).only(&[])?;
    let proxy = rest.proxy.choose(rest.api.site().proxy());
    let config_drive = config_drive::take(drive, &rest.config_drive_urls, &proxy).await?;
    let brought = ProvisionExtras { config_drive, deploy_steps };
    let ask = ProvisionCall {
        api: &rest.api,
        asked: &asked,
        node: reference(&node)?.to_string(),
        command_id: asked.command_id(&body.0, ""),
    };
    let (api, requester) = (ask.api, &asked.requester());
    let keys = api.keys.as_ref();
    match verb {
        Verb::Deploy => {
            let described = |node: &Node| instance_info::described(keys, node, brought).map(Some);
            ask.deploy(DeployVerb::Deploy, described).await?
        }
        Verb::Rebuild => {
            ask.deploy(DeployVerb::Rebuild, |node| instance_info::of_rebuild(keys, node, brought))
                .await?
        }
        Verb::Adopt => {
            ask.deploy(DeployVerb::Adopt, |node| instance_info::of_adoption(keys, node).map(Some))
                .await?
        }
        Verb::Clean => {
            let cleaned = api.clean_node(requester, ask.cleaning(&clean_steps, runbook)?).await;
            cleaned.map_err(|error| {
                error.map_invalid(|it| {
                    it.field = it.field.replacen("plugin_steps", "clean_steps", 1)
                })
            })?
        }
        Verb::Service => api.service_node(requester, ask.service(&service_steps, runbook)?).await?,
        Verb::Rescue => api.rescue_node(requester, ask.rescue(&rescue_password)?).await?,
        Verb::Unrescue => api.unrescue_node(requester, ask.verb()).await?,
        Verb::Unhold => api.unhold_node(requester, ask.verb()).await?,
        Verb::Manage => api.manage_node(requester, ask.verb()).await?,
        Verb::Inspect => api.inspect_node(requester, ask.verb()).await?,
        Verb::Provide => api.provide_node(requester, ask.verb()).await?,
        Verb::Abort => api.abort_node(requester, ask.verb()).await?,
        Verb::Undeploy => api.undeploy_node(requester, ask.verb()).await?,
    };
    Ok(accepted(&asked, &node))
}

fn verb_of(target: &str, version: u16) -> Result<Verb, Fault> {
    match TARGETS.iter().find(|(name, ..)| *name == target) {
        Some((.., since)) if *since > version => {
            Err(Fault::since(&format!("target `{target}`"), *since))
        }
        Some((_, verb, _)) => Ok(*verb),
        None => {
            let known: Vec<_> = TARGETS.iter().map(|(name, ..)| *name).collect();
            let known = known.join(", ");
            Err(Fault::bad_request(format!("target `{target}` is not one of: {known}")))
        }
    }
}

/// Takes the config drive and the deploy steps, if the target and microversion allow them.
fn brought(
    request: &mut Map<String, Value>,
    target: &str,
    version: u16,
) -> Result<(Value, Vec<v1::RequestedStep>), Fault> {
    let drive = request.remove("configdrive").unwrap_or_default();
    let steps = request.remove("deploy_steps").unwrap_or_default();
    let deploys = ["active", "deploy", "rebuild"].contains(&target);
    for (field, value) in [("configdrive", &drive), ("deploy_steps", &steps)] {
        if !value.is_null() && !deploys {
            let message = format!("{field} is only for targets `active`, `deploy` and `rebuild`");
            return Err(Fault::bad_request(message));
        }
    }
    if !drive.is_null() && target == "rebuild" && version < REBUILD_CONFIG_DRIVE_SINCE {
        return Err(Fault::since("configdrive of a rebuild", REBUILD_CONFIG_DRIVE_SINCE));
    }
    if drive.is_object() && version < CONFIG_DRIVE_DOCUMENTS_SINCE {
        return Err(Fault::since("configdrive as an object", CONFIG_DRIVE_DOCUMENTS_SINCE));
    }
    if drive.get("vendor_data").is_some() && version < VENDOR_DATA_SINCE {
        return Err(Fault::since("vendor_data of a configdrive", VENDOR_DATA_SINCE));
    }
    if !steps.is_null() && version < DEPLOY_STEPS_SINCE {
        return Err(Fault::since("deploy_steps", DEPLOY_STEPS_SINCE));
    }
    Ok((drive, steps_of("deploy_steps", &steps)?))
}

fn steps_of(field: &str, steps: &Value) -> Result<Vec<v1::RequestedStep>, Fault> {
    Ok(step_list::read(field, steps, &["interface"])?.steps)
}

/// The common parts of a provision request.
struct ProvisionCall<'a> {
    api: &'a Api,
    asked: &'a RequestContext,
    node: String,
    command_id: String,
}

impl ProvisionCall<'_> {
    fn verb(&self) -> v1::NodeVerbRequest {
        v1::NodeVerbRequest {
            command_id: self.command_id.clone(),
            node: self.node.clone(),
            version: self.asked.expected_version(),
        }
    }

    async fn deploy(
        &self,
        verb: DeployVerb,
        of: impl FnOnce(&Node) -> Result<Option<v1::DeploymentSpec>, Malformed>,
    ) -> Result<v1::Node, Fault> {
        let state = self.api.state(Freshness::Latest).await?;
        let node = reference(&self.node)?.find(&state)?;
        check_replacement(self.asked.project(), &state, node, false)?;
        let node = &*View::new(self.asked.project(), &state, node).node_with_settings();
        let input = of(node)?.as_ref().map(input_from_proto).transpose()?;
        let keys = self.api.keys.as_ref();
        let has_its_drive = input.as_ref().is_some_and(|it| has_stored_drive(keys, node, it));
        let origin = Origin::Instance { has_its_drive };
        let request = Box::new(DeployRequest { origin, ..DeployRequest::new(verb, input) });
        let action = Requested::Deployment(request, Checks::ByConductor);
        let request = OrderRequest::new(self.node.clone(), self.asked.expected_version(), action);
        let requester = self.asked.requester();
        let caller = requester.caller(&self.command_id)?;
        Ok(Box::pin(self.api.place_order(&requester, caller, request)).await?)
    }

    /// Plug-in steps without a priority run in the given order.
    fn cleaning(&self, steps: &Value, runbook: String) -> Result<v1::CleanNodeRequest, Fault> {
        if self.asked.version.0 < CLEAN_STEPS_SINCE {
            return Err(Fault::since("clean_steps", CLEAN_STEPS_SINCE));
        }
        Ok(v1::CleanNodeRequest {
            command_id: self.command_id.clone(),
            node: self.node.clone(),
            version: self.asked.expected_version(),
            plugin_steps: steps_of("clean_steps", steps)?,
            runbook,
            ..v1::CleanNodeRequest::default()
        })
    }

    fn service(&self, steps: &Value, runbook: String) -> Result<v1::ServiceNodeRequest, Fault> {
        Ok(v1::ServiceNodeRequest {
            command_id: self.command_id.clone(),
            node: self.node.clone(),
            version: self.asked.expected_version(),
            service_steps: steps_of("service_steps", steps)?,
            runbook,
        })
    }

    fn rescue(&self, password: &Value) -> Result<v1::RescueNodeRequest, Fault> {
        let Value::String(password) = password else {
            // Do not echo the value, which is a secret whatever its type.
            let message = "rescue_password is required for target `rescue`, and must be a string";
            return Err(Fault::bad_request(message));
        };
        Ok(v1::RescueNodeRequest {
            command_id: self.command_id.clone(),
            node: self.node.clone(),
            version: self.asked.expected_version(),
            rescue_password: password.clone(),
        })
    }
}

/// The runbook that a request names, by name or UUID.
fn runbook(runbook: &Value, version: u16) -> Result<String, Fault> {
    match runbook {
        Value::Null => Ok(String::new()),
        _ if version < RUNBOOK_SINCE => Err(Fault::since("runbook", RUNBOOK_SINCE)),
        Value::String(runbook) => Ok(runbook.clone()),
        other => Err(Fault::bad_request(format!("runbook `{other}` is not a string"))),
    }
}

/// 202, with the node's states as `Location`.
fn accepted(asked: &RequestContext, node: &str) -> Response {
    let location = asked.link(&format!("nodes/{node}/states"));
    (StatusCode::ACCEPTED, [(LOCATION, location)]).into_response()
}

fn take_text(request: &mut Map<String, Value>, field: &str) -> Result<String, Fault> {
    match request.remove(field) {
        Some(Value::String(text)) => Ok(text),
        Some(other) => Err(Fault::bad_request(format!("{field} `{other}` is not a string"))),
        None => Err(Fault::bad_request(format!("{field} is required"))),
    }
}

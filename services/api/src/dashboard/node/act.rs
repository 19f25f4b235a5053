//! Runs the operation that a node's form asks for.

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Verb;
use bessemer_domain::{Invalid, RequestError};
use bessemer_proto::v1;

use super::form::{self, Fields};
use super::verb::Action;
use crate::dashboard::Shared;
use crate::dashboard::problem::Problem;
use crate::handlers::api::Api;
use crate::handlers::caller::Requester;

/// `POST /nodes/{node}/{action}`: runs the action and redirects to the node. A refusal shows the
/// form again.
pub(in crate::dashboard) async fn act(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path((node, action)): Path<(String, String)>,
    Form(fields): Form<Fields>,
) -> Result<Response, Problem> {
    let action = Action::named(&action).ok_or_else(|| Problem::not_found("unknown action"))?;
    // Another root disk changes the fates of the disks, and nobody has seen those yet.
    if fields.preview || fields.root_disk != fields.previewed_disk {
        return Ok(form::page(&dashboard, &who, &node, action, &fields, None)
            .await?
            .into_response());
    }
    match send(&dashboard.api, &who, node.clone(), action, fields.clone()).await {
        Ok(()) if action == Action::Delete => Ok(Redirect::to("/").into_response()),
        Ok(()) => Ok(Redirect::to(&format!("/nodes/{node}")).into_response()),
        Err(problem) => {
            let page = form::page(&dashboard, &who, &node, action, &fields, Some(&problem)).await?;
            Ok((problem.status(), page).into_response())
        }
    }
}

pub(super) async fn send(
    api: &Api,
    who: &Who,
    node: String,
    action: Action,
    fields: Fields,
) -> Result<(), Problem> {
    Box::pin(call(api, who, node, action, fields)).await.map_err(|it| with_form_labels(it).into())
}

/// Names an invalid field as the form does.
pub(super) fn with_form_labels(failure: RequestError) -> RequestError {
    let Some(invalid) = failure.invalid() else { return failure };
    let label = match invalid.field.trim_start_matches("deployment.") {
        "image.checksum" if invalid.value.is_empty() => {
            let reason = "is required with this URL: enter the image's SHA-256 or SHA-512, or the \
                          URL of a checksum file";
            return Invalid::new("Checksum", "", reason).into();
        }
        "deployment" | "image" | "image.source" => "Image",
        "image.checksum" => "Checksum",
        "image.image_type" => "Image type",
        "image.disk_format" => "Disk format",
        "config_drive.user_data" => "User data",
        "config_drive.meta_data.public_keys" => "The field for SSH public keys",
        "rescue_password" => "Password",
        _ => return failure,
    };
    failure.map_invalid(|it| label.clone_into(&mut it.field))
}

async fn call(
    api: &Api,
    who: &Who,
    node: String,
    action: Action,
    fields: Fields,
) -> Result<(), RequestError> {
    let requester = &Requester::new(who.clone());
    if let Some(mut order) = order(node.clone(), action, &fields)? {
        order.expected_facts = fields.facts.split_whitespace().map(str::to_owned).collect();
        return api.submit_order(requester, order).await.map(drop);
    }
    let command_id = fields.command_id.clone();
    let verb =
        v1::NodeVerbRequest { command_id: command_id.clone(), node: node.clone(), version: 0 };
    match action {
        Action::Provision(Verb::Manage) => api.manage_node(requester, verb).await,
        Action::Provision(Verb::Abort) => api.abort_node(requester, verb).await,
        Action::Provision(Verb::Unrescue) => api.unrescue_node(requester, verb).await,
        Action::Provision(Verb::Unhold) => api.unhold_node(requester, verb).await,
        Action::Provision(Verb::Adopt) => api.adopt_node(requester, deploy(node, &fields)?).await,
        Action::Delete => {
            let request = v1::DeleteNodeRequest { command_id, node, version: 0 };
            return api.delete_node(requester, request).await.map(drop);
        }
        Action::Maintain | Action::EndMaintenance => {
            let request = v1::SetNodeMaintenanceRequest {
                command_id,
                node,
                version: 0,
                maintenance: action == Action::Maintain,
                reason: fields.reason,
            };
            api.set_node_maintenance(requester, request).await
        }
        _ => Err(Invalid::new("action", action.name(), "is not supported").into()),
    }
    .map(drop)
}

/// The action as an order, if it acts on the machine's disks or power.
pub(super) fn order(
    node: String,
    action: Action,
    fields: &Fields,
) -> Result<Option<v1::NodeOrder>, RequestError> {
    use v1::node_order::Action as Order;
    let verb = |node| v1::NodeVerbRequest { node, ..Default::default() };
    let power = |node, target: v1::PowerTarget| {
        Order::Power(v1::SetNodePowerRequest { node, target: target.into(), ..Default::default() })
    };
    let action = match action {
        Action::Provision(Verb::Inspect) => Order::Inspect(verb(node)),
        Action::Provision(Verb::Provide) => Order::Provide(verb(node)),
        Action::Provision(Verb::Undeploy) => Order::Undeploy(verb(node)),
        Action::Provision(Verb::Rescue) => Order::Rescue(v1::RescueNodeRequest {
            node,
            rescue_password: fields.rescue_password.clone(),
            ..Default::default()
        }),
        Action::Provision(Verb::Service) => {
            let step = v1::RequestedStep { step: fields.step.clone(), ..Default::default() };
            Order::Service(v1::ServiceNodeRequest {
                node,
                service_steps: vec![step],
                ..Default::default()
            })
        }
        Action::Provision(Verb::Clean) => Order::Clean(v1::CleanNodeRequest {
            node,
            clean_steps: clean_steps(fields),
            ..Default::default()
        }),
        Action::Provision(Verb::Deploy) => Order::Deploy(deploy(node, fields)?),
        Action::Provision(Verb::Rebuild) => Order::Rebuild(deploy(node, fields)?),
        Action::ProvideAndDeploy => Order::ProvideAndDeploy(deploy(node, fields)?),
        Action::PowerOn => power(node, v1::PowerTarget::On),
        Action::PowerOff => power(node, v1::PowerTarget::Off),
        Action::SoftOff => power(node, v1::PowerTarget::SoftOff),
        Action::Reboot => power(node, v1::PowerTarget::Reboot),
        _ => return Ok(None),
    };
    let mut order = v1::NodeOrder::new(action, &[]);
    order.reset.extend(fields.reset_config_drive.then(|| "config-drive".to_owned()));
    order.reset.extend(fields.reset_root_disk.then(|| "root-disk".to_owned()));
    order.command_id.clone_from(&fields.command_id);
    order.unallocated = fields.needs_unallocated;
    order.kexec = fields.kexec;
    Ok(Some(order))
}

fn clean_steps(fields: &Fields) -> Vec<String> {
    [
        ("erase_devices_metadata", fields.erase_devices_metadata),
        ("erase_devices", fields.erase_devices),
    ]
    .into_iter()
    .filter(|(_, wanted)| *wanted)
    .map(|(name, _)| name.to_owned())
    .collect()
}

fn deploy(node: String, fields: &Fields) -> Result<v1::DeployNodeRequest, RequestError> {
    let meta_data: JsonMap =
        [("hostname", fields.hostname.trim()), ("public_keys", fields.ssh_key.trim())]
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value.into()))
            .collect();
    let drive = v1::ConfigDrive {
        meta_data: (!meta_data.is_empty()).then(|| bessemer_wire::json::to_proto(&meta_data)),
        // Browsers send every line end as CRLF.
        user_data: fields.user_data.replace("\r\n", "\n").into_bytes(),
        ..Default::default()
    };
    let image = v1::ImageSpec {
        source: fields.image.trim().to_owned(),
        checksum: fields.checksum.trim().to_owned(),
        disk_format: fields.disk_format.clone(),
        image_type: fields.image_type.clone(),
        ..Default::default()
    };
    let hint = fields.root_disk.split_once('=');
    let deployment = unless_empty(v1::DeploymentSpec {
        image: unless_empty(image),
        config_drive: unless_empty(drive),
        root_device: hint
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into_iter()
            .collect(),
        boot_timeout_seconds: if fields.wait_for_boot { 30 * 60 } else { 0 },
        ..Default::default()
    });
    if deployment.as_ref().is_some_and(|it| it.image.is_some()) && fields.image.trim().is_empty() {
        return Err(Invalid::new("image", "", "is required with a checksum, type or format").into());
    }
    Ok(v1::DeployNodeRequest {
        command_id: fields.command_id.clone(),
        node,
        version: 0,
        deployment,
    })
}

fn unless_empty<T: Default + PartialEq>(message: T) -> Option<T> {
    (message != T::default()).then_some(message)
}

//! Enrolls a machine, after the operator has confirmed its BMC's certificate.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::node::HardwareType;
use bessemer_domain::{ErrorCode, Reason};
use bessemer_proto::v1;

use super::edit::{Fields, page};
use crate::dashboard::Shared;
use crate::dashboard::problem::Problem;
use crate::handlers::api::Api;
use crate::handlers::caller::Requester;

/// `GET /enroll`
pub(in crate::dashboard) async fn form(State(dashboard): Shared) -> Response {
    page(&dashboard, None, &Fields::default(), None)
}

/// `POST /enroll`
pub(in crate::dashboard) async fn submit(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Form(mut fields): Form<Fields>,
) -> Response {
    if fields.verify_ca.trim().is_empty() {
        fields.verify_ca = std::mem::take(&mut fields.trust);
    }
    match Box::pin(enroll(&dashboard.api, &Requester::new(who), &fields)).await {
        Ok(Outcome::Enrolled { location }) => Redirect::to(&location).into_response(),
        Ok(Outcome::Unconfirmed { fingerprint }) => {
            fields.fingerprint = fingerprint;
            page(&dashboard, None, &fields, None)
        }
        Err(problem) => page(&dashboard, None, &fields, Some(problem)),
    }
}

enum Outcome {
    Enrolled { location: String },
    Unconfirmed { fingerprint: String },
}

async fn enroll(api: &Api, requester: &Requester, fields: &Fields) -> Result<Outcome, Problem> {
    let addresses = fields.mac_addresses.split([',', ' ']).filter(|it| !it.is_empty());
    let name = fields.name.trim();
    let spec = fields.spec();
    let mut request = v1::EnrollMachinesRequest::default();
    request.manage = true;
    if HardwareType::named(&fields.driver).is_some_and(HardwareType::is_redfish) {
        let mut probe = v1::ProbeBmcRequest::default();
        probe.driver_info.clone_from(&spec.driver_info);
        probe.conductor_group.clone_from(&spec.conductor_group);
        match api.probe_bmc(requester, probe).await {
            Ok(probed) if !probed.error.is_empty() => return Err(refusal(probed.error, true)),
            Ok(probed) if !probed.fingerprint.is_empty() && fields.verify_ca.is_empty() => {
                return Ok(Outcome::Unconfirmed { fingerprint: probed.fingerprint });
            }
            Ok(_) => request.discover = true,
            // The node is enrolled as typed, and `manage` reports what is wrong with it.
            Err(it) if it.is(ErrorCode::ConductorUnreachable) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    request.machines.push(v1::CreateNodeRequest {
        name: name.to_owned(),
        spec: Some(spec),
        port_addresses: addresses.map(str::to_owned).collect(),
        ..Default::default()
    });
    let machines = api.enroll_machines(requester, request).await?.machines;
    if let Some(failed) = machines.iter().find(|machine| !machine.error.is_empty()) {
        return Err(refusal(failed.error.clone(), failed.is_bmc_error));
    }
    let location = match machines.as_slice() {
        [only] if only.existed && only.updated.is_empty() && !only.demands_new_password => {
            let message = format!("this machine is node {} already; edit that node", only.name);
            return Err(refusal(message, false));
        }
        [only] => format!("/nodes/{}", only.node_id),
        _ => "/".to_owned(),
    };
    Ok(Outcome::Enrolled { location })
}

fn refusal(message: String, is_from_bmc: bool) -> Problem {
    let reason = if is_from_bmc { Reason::Hardware } else { Reason::InvalidField };
    Problem::new(StatusCode::BAD_REQUEST, reason.as_str(), message)
}

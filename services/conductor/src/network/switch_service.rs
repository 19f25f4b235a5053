//! The JSON-RPC client of `ironic-networking`, or of a service with the same methods.

use bessemer_domain::network::{Binding, Link, Mode, Switchport};
use bessemer_domain::site::settings::CALLS_PER_SWITCH;
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use super::endpoint::{self, InFlight, Response};
use super::{Call, NetworkError, Networks, SwitchServiceConfig, unsupported};

const SERVICE: &str = "the switch service";

pub(super) struct SwitchService {
    config: SwitchServiceConfig,
    in_flight: InFlight,
}

impl SwitchService {
    pub(super) const fn new(config: SwitchServiceConfig, in_flight: InFlight) -> Self {
        Self { config, in_flight }
    }

    fn request(
        &self,
        call: &Call<'_>,
        method: &str,
        mut params: Value,
    ) -> Result<RequestBuilder, NetworkError> {
        let url = call.url()?;
        let mut request = endpoint::client(&url, self.config.ca_file.as_deref())?.post(url);
        if let (Some(user), Some(file)) = (&self.config.username, &self.config.password_file) {
            request = request.basic_auth(user, Some(endpoint::password(file)?));
        }
        params["context"] = json!({});
        let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        Ok(endpoint::with_json(request, &body))
    }

    async fn change(
        &self,
        call: &Call<'_>,
        method: &str,
        link: &Link,
        params: Value,
    ) -> Result<(), NetworkError> {
        let limit = call.cluster.replica.look(|state| state.site().setting(CALLS_PER_SWITCH));
        let switch = (link.switch_id.as_str(), limit.unwrap_or(1));
        let request = self.request(call, method, params)?;
        let response = self.in_flight.change(SERVICE, call, Some(switch), request).await?;
        result(&format!("{method} of {link}"), response).map(drop)
    }
}

fn params(call: &Call<'_>, link: &Link, setting: &Switchport) -> Value {
    json!({
        "switch_id": link.switch_id,
        "port_name": link.port_id,
        "native_vlan": setting.native_vlan,
        "allowed_vlans": (setting.mode != Mode::Access).then_some(&setting.allowed_vlans),
        "default_vlan": call.idle_vlan,
    })
}

fn result(what: &str, Response { status, mut body }: Response) -> Result<Value, NetworkError> {
    if [401, 403].contains(&status.as_u16()) {
        return Err(NetworkError::SwitchLogin { status });
    }
    if let Some(error) = body.get("error").filter(|it| !it.is_null()) {
        let message = endpoint::message(&error["message"]);
        return Err(NetworkError::Switch { request: what.to_owned(), message });
    }
    match body.get_mut("result") {
        Some(result) if status.is_success() => Ok(result.take()),
        _ if status.is_server_error() => Err(NetworkError::Server { service: SERVICE, status }),
        _ => Err(NetworkError::NoResult { status }),
    }
}

#[tonic::async_trait]
impl Networks for SwitchService {
    async fn check(&self, call: &Call<'_>) -> Result<(), NetworkError> {
        let request = self.request(call, "get_switches", json!({}))?;
        let switches = result("get_switches", endpoint::send(SERVICE, request).await?)?;
        // The keys are names, while a link has an address, so they cannot be compared.
        if switches.as_object().is_none_or(serde_json::Map::is_empty) {
            return Err(NetworkError::NoSwitch);
        }
        Ok(())
    }

    async fn apply(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        let Binding::Vlans { link, setting } = binding else { return Err(unsupported(binding)) };
        let mut params = params(call, link, setting);
        params["mode"] = setting.mode.into_str().into();
        params["description"] = format!("Bessemer node {}", call.node.id).into();
        self.change(call, "update_port", link, params).await
    }

    async fn reset(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        let Binding::Vlans { link, setting } = binding else { return Err(unsupported(binding)) };
        self.change(call, "reset_port", link, params(call, link, setting)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::Retry;

    fn classify(status: u16, body: Value) -> Result<Value, NetworkError> {
        result("update_port", Response { status: status.try_into().unwrap(), body })
    }

    #[test]
    fn only_a_result_is_a_success() {
        assert_eq!(classify(200, json!({"result": null, "error": null})).unwrap(), Value::Null);
        assert_eq!(classify(200, Value::Null).unwrap_err().retry(), Retry::Never);
        assert_eq!(classify(204, json!({})).unwrap_err().retry(), Retry::Never);
        assert_eq!(classify(404, json!({"result": 1})).unwrap_err().retry(), Retry::Never);
        assert_eq!(classify(401, json!({"error": {}})).unwrap_err().retry(), Retry::Never);
        assert_eq!(classify(503, Value::Null).unwrap_err().retry(), Retry::UntilDeadline);
    }

    #[test]
    fn long_error_is_truncated() {
        let error = classify(200, json!({"error": {"message": "9, ".repeat(4094)}})).unwrap_err();
        assert_eq!(error.retry(), Retry::Briefly);
        assert!(error.to_string().len() < 500);
    }
}

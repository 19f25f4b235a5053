//! A switch port, which records a fault if a system runs on the wrong VLAN.

use bessemer_domain::CommandBody;
use bessemer_domain::ids::PortId;
use bessemer_domain::network::Binding;
use bessemer_domain::port::PortChange;
use bessemer_domain::site::SiteCommand;
use serde_json::json;
use uuid::Uuid;

use super::bmc::Link;
use crate::network::{Call, NetworkError, Networks};

pub(super) const SERVICE_VLAN: u16 = 10;
pub(super) const TENANT_VLAN: u16 = 100;

pub(super) fn setup() -> [CommandBody; 2] {
    let values = [
        ("url", "http://switches".to_owned()),
        ("idle_network", "access/native_vlan=999".to_owned()),
        ("provisioning_network", format!("access/native_vlan={SERVICE_VLAN}")),
    ];
    let values = values.map(|(key, value)| (format!("ironic_networking.{key}"), Some(value)));
    let link = json!({"switch_id": "02:00:00:00:00:01", "port_id": "p1"});
    let vlan = json!({"mode": "access", "native_vlan": TENANT_VLAN});
    let changes = vec![
        PortChange::LocalLinkConnection(serde_json::from_value(link).unwrap()),
        PortChange::ExtraKey("switchport".to_owned(), Some(vlan)),
    ];
    let port = PortId::new(Uuid::from_u128(1));
    [
        CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values: values.into() }] },
        CommandBody::UpdatePort { port, expected_version: None, changes },
    ]
}

impl Link {
    async fn set_vlan(&self, name: &str, call: &Call<'_>, vlan: u16) -> Result<(), NetworkError> {
        let change = async {
            call.cluster.entitled(call.node.id, call.epoch).await;
            self.world.check_sender(self.conductor, name);
            let state = &mut self.machine.lock().state;
            state.vlan = Some(vlan);
            if state.is_on && vlan == SERVICE_VLAN {
                self.world.log().faults.push("a running system got the service VLAN".to_owned());
            }
            Ok(())
        };
        self.world.call(name, change).await
    }
}

#[tonic::async_trait]
impl Networks for Link {
    async fn check(&self, _: &Call<'_>) -> Result<(), NetworkError> {
        self.world.call("get_switches", async { Ok(()) }).await
    }

    async fn apply(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        let Binding::Vlans { setting, .. } = binding else { panic!("{binding}") };
        self.set_vlan("update_port", call, setting.native_vlan).await
    }

    async fn reset(&self, call: &Call<'_>, _: &Binding) -> Result<(), NetworkError> {
        self.set_vlan("reset_port", call, call.idle_vlan.unwrap()).await
    }
}

//! A switch port, which records a fault if a system runs on the wrong VLAN.

use bessemer_domain::network::Binding;

use super::bmc::Link;
use super::scenarios::SERVICE_VLAN;
use crate::network::{Call, NetworkError, Networks};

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

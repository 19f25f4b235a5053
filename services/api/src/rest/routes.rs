//! The routes of the Ironic REST API, with their permissions.

use std::sync::{Arc, LazyLock};

use bessemer_access::table::Need;

use super::chassis::AllChassis;
use super::collection::{create, detail, list, list_of_node, remove, show, update};
use super::inspection_rule::InspectionRules;
use super::node::{self, management};
use super::port::{self, Ports};
use super::portgroup::Portgroups;
use super::template::{DeployTemplates, Runbooks};
use super::volume::{self, VolumeConnectors, VolumeTargets};
use super::{Rest, agent, allocation, conductor, driver, event, root, runbook_traits, shard};
use crate::http::routes::{Route, routes, table};

/// The method, path and permission of every route of the Ironic REST API.
#[must_use]
pub fn rest_routes() -> &'static [(&'static str, &'static str, Need)] {
    static TABLE: LazyLock<Vec<(&str, &str, Need)>> = LazyLock::new(|| table(&all()));
    &TABLE
}

pub(super) fn all() -> Vec<Route<Arc<Rest>>> {
    [nodes(), collections(), others()].into_iter().flatten().collect()
}

fn nodes() -> Vec<Route<Arc<Rest>>> {
    routes! {
        GET "/v1/nodes" ReadNodes => node::list;
        POST "/v1/nodes" Operate => node::create;
        GET "/v1/nodes/detail" ReadNodes => node::detail;
        GET "/v1/nodes/{node}" ReadNodes => node::show;
        PATCH "/v1/nodes/{node}" OperateNodes => node::update;
        DELETE "/v1/nodes/{node}" Operate => node::delete;
        GET "/v1/nodes/{node}/allocation" ReadNodes => allocation::of_node;
        DELETE "/v1/nodes/{node}/allocation" OperateNodes => allocation::delete_of_node;
        GET "/v1/nodes/{node}/bios" ReadNodes => node::firmware::bios;
        GET "/v1/nodes/{node}/bios/{setting}" ReadNodes => node::firmware::bios_setting;
        GET "/v1/nodes/{node}/children" ReadNodes => node::children;
        GET "/v1/nodes/{node}/firmware" ReadNodes => node::firmware::components;
        GET "/v1/nodes/{node}/history" ReadNodes => node::history::list;
        GET "/v1/nodes/{node}/history/{entry}" ReadNodes => node::history::show;
        GET "/v1/nodes/{node}/inventory" ReadNodes => node::inventory::show;
        PUT "/v1/nodes/{node}/maintenance" OperateNodes => node::set_maintenance;
        DELETE "/v1/nodes/{node}/maintenance" OperateNodes => node::clear_maintenance;
        GET "/v1/nodes/{node}/management/boot_device" ReadNodes => node::boot_device::show;
        PUT "/v1/nodes/{node}/management/boot_device" OperateNodes => node::boot_device::set;
        GET "/v1/nodes/{node}/management/boot_device/supported" ReadNodes => node::boot_device::supported;
        GET "/v1/nodes/{node}/management/indicators" ReadNodes => management::indicators;
        GET "/v1/nodes/{node}/management/indicators/{indicator}" ReadNodes => management::indicator;
        PUT "/v1/nodes/{node}/management/indicators/{indicator}" OperateNodes => management::set_indicator;
        PUT "/v1/nodes/{node}/management/inject_nmi" OperateNodes => node::firmware::inject_nmi;
        GET "/v1/nodes/{node}/portgroups" ReadNodes => list_of_node::<Portgroups>;
        GET "/v1/nodes/{node}/portgroups/detail" ReadNodes => list_of_node::<Portgroups>;
        GET "/v1/nodes/{node}/ports" ReadNodes => list_of_node::<Ports>;
        GET "/v1/nodes/{node}/ports/detail" ReadNodes => list_of_node::<Ports>;
        GET "/v1/nodes/{node}/states" ReadNodes => node::states::show;
        PUT "/v1/nodes/{node}/states/boot_mode" OperateNodes => management::boot_mode;
        GET "/v1/nodes/{node}/states/console" ReadNodes => node::console::console;
        PUT "/v1/nodes/{node}/states/console" OperateNodes => node::console::set_console;
        PUT "/v1/nodes/{node}/states/power" OperateNodes => node::states::power;
        PUT "/v1/nodes/{node}/states/provision" OperateNodes => node::states::provision;
        PUT "/v1/nodes/{node}/states/raid" OperateNodes => node::raid::replace;
        PUT "/v1/nodes/{node}/states/secure_boot" OperateNodes => node::firmware::secure_boot;
        GET "/v1/nodes/{node}/traits" ReadNodes => node::traits::list;
        PUT "/v1/nodes/{node}/traits" OperateNodes => node::traits::replace;
        DELETE "/v1/nodes/{node}/traits" OperateNodes => node::traits::clear;
        PUT "/v1/nodes/{node}/traits/{trait}" OperateNodes => node::traits::add;
        DELETE "/v1/nodes/{node}/traits/{trait}" OperateNodes => node::traits::remove;
        GET "/v1/nodes/{node}/validate" ReadNodes => node::validate::validate;
        GET "/v1/nodes/{node}/vendor_passthru" ReadNodes => node::vendor::call;
        POST "/v1/nodes/{node}/vendor_passthru" OperateNodes => node::vendor::call;
        PUT "/v1/nodes/{node}/vendor_passthru" OperateNodes => node::vendor::call;
        DELETE "/v1/nodes/{node}/vendor_passthru" OperateNodes => node::vendor::call;
        GET "/v1/nodes/{node}/vendor_passthru/methods" ReadNodes => node::vendor::methods;
        GET "/v1/nodes/{node}/vifs" ReadNodes => node::vif::list;
        POST "/v1/nodes/{node}/vifs" OperateNodes => node::vif::attach;
        DELETE "/v1/nodes/{node}/vifs/{vif}" OperateNodes => node::vif::detach;
        GET "/v1/nodes/{node}/vmedia" ReadNodes => management::media;
        POST "/v1/nodes/{node}/vmedia" OperateNodes => management::attach;
        DELETE "/v1/nodes/{node}/vmedia" OperateNodes => management::detach;
        GET "/v1/nodes/{node}/volume" ReadNodes => volume::of;
        GET "/v1/nodes/{node}/volume/connectors" ReadNodes => list_of_node::<VolumeConnectors>;
        GET "/v1/nodes/{node}/volume/targets" ReadNodes => list_of_node::<VolumeTargets>;
    }
}

fn collections() -> Vec<Route<Arc<Rest>>> {
    routes! {
        GET "/v1/ports" ReadNodes => list::<Ports>;
        POST "/v1/ports" Operate => create::<Ports>;
        GET "/v1/ports/detail" ReadNodes => detail::<Ports>;
        GET "/v1/ports/{port}" ReadNodes => show::<Ports>;
        PATCH "/v1/ports/{port}" Operate => update::<Ports>;
        DELETE "/v1/ports/{port}" Operate => remove::<Ports>;
        GET "/v1/portgroups" ReadNodes => list::<Portgroups>;
        POST "/v1/portgroups" Operate => create::<Portgroups>;
        GET "/v1/portgroups/detail" ReadNodes => detail::<Portgroups>;
        GET "/v1/portgroups/{portgroup}" ReadNodes => show::<Portgroups>;
        PATCH "/v1/portgroups/{portgroup}" Operate => update::<Portgroups>;
        DELETE "/v1/portgroups/{portgroup}" Operate => remove::<Portgroups>;
        GET "/v1/portgroups/{portgroup}/ports" Read => port::of_group;
        GET "/v1/portgroups/{portgroup}/ports/detail" Read => port::of_group;
        GET "/v1/volume" Read => volume::index;
        GET "/v1/volume/connectors" ReadNodes => list::<VolumeConnectors>;
        POST "/v1/volume/connectors" Operate => create::<VolumeConnectors>;
        GET "/v1/volume/connectors/{connector}" ReadNodes => show::<VolumeConnectors>;
        PATCH "/v1/volume/connectors/{connector}" Operate => update::<VolumeConnectors>;
        DELETE "/v1/volume/connectors/{connector}" Operate => remove::<VolumeConnectors>;
        GET "/v1/volume/targets" ReadNodes => list::<VolumeTargets>;
        POST "/v1/volume/targets" Operate => create::<VolumeTargets>;
        GET "/v1/volume/targets/{target}" ReadNodes => show::<VolumeTargets>;
        PATCH "/v1/volume/targets/{target}" Operate => update::<VolumeTargets>;
        DELETE "/v1/volume/targets/{target}" Operate => remove::<VolumeTargets>;
        GET "/v1/chassis" Read => list::<AllChassis>;
        POST "/v1/chassis" Operate => create::<AllChassis>;
        GET "/v1/chassis/detail" Read => detail::<AllChassis>;
        GET "/v1/chassis/{chassis}" Read => show::<AllChassis>;
        PATCH "/v1/chassis/{chassis}" Operate => update::<AllChassis>;
        DELETE "/v1/chassis/{chassis}" Operate => remove::<AllChassis>;
        GET "/v1/chassis/{chassis}/nodes" Read => node::of_chassis;
        GET "/v1/deploy_templates" Read => list::<DeployTemplates>;
        POST "/v1/deploy_templates" Administer => create::<DeployTemplates>;
        GET "/v1/deploy_templates/{template}" Read => show::<DeployTemplates>;
        PATCH "/v1/deploy_templates/{template}" Administer => update::<DeployTemplates>;
        DELETE "/v1/deploy_templates/{template}" Administer => remove::<DeployTemplates>;
        GET "/v1/runbooks" Read => list::<Runbooks>;
        POST "/v1/runbooks" Administer => create::<Runbooks>;
        GET "/v1/runbooks/{template}" Read => show::<Runbooks>;
        PATCH "/v1/runbooks/{template}" Administer => update::<Runbooks>;
        DELETE "/v1/runbooks/{template}" Administer => remove::<Runbooks>;
        GET "/v1/runbooks/{template}/traits" Read => runbook_traits::list;
        PUT "/v1/runbooks/{template}/traits" Administer => runbook_traits::replace;
        DELETE "/v1/runbooks/{template}/traits" Administer => runbook_traits::clear;
        PUT "/v1/runbooks/{template}/traits/{trait}" Administer => runbook_traits::add;
        DELETE "/v1/runbooks/{template}/traits/{trait}" Administer => runbook_traits::remove;
        GET "/v1/inspection_rules" Read => list::<InspectionRules>;
        POST "/v1/inspection_rules" Administer => create::<InspectionRules>;
        GET "/v1/inspection_rules/{rule}" Read => show::<InspectionRules>;
        PATCH "/v1/inspection_rules/{rule}" Administer => update::<InspectionRules>;
        DELETE "/v1/inspection_rules/{rule}" Administer => remove::<InspectionRules>;
    }
}

fn others() -> Vec<Route<Arc<Rest>>> {
    routes! {
        GET "/" Public => root::index;
        GET "/v1" Public => root::v1;
        GET "/v1/shards" Read => shard::list;
        GET "/v1/events" ReadNodes => event::list;
        GET "/v1/lookup" Public => agent::lookup;
        POST "/v1/heartbeat" Public => agent::heartbeat_in_body;
        POST "/v1/heartbeat/{node}" Public => agent::heartbeat;
        POST "/v1/continue_inspection" Public => agent::continue_inspection;
        GET "/v1/allocations" ReadNodes => allocation::list;
        POST "/v1/allocations" OperateNodes => allocation::create;
        GET "/v1/allocations/{allocation}" ReadNodes => allocation::show;
        PATCH "/v1/allocations/{allocation}" OperateNodes => allocation::update;
        DELETE "/v1/allocations/{allocation}" OperateNodes => allocation::delete;
        GET "/v1/conductors" Read => conductor::list;
        GET "/v1/conductors/{hostname}" Read => conductor::show;
        GET "/v1/drivers" Read => driver::list;
        GET "/v1/drivers/{name}" Read => driver::show;
        GET "/v1/drivers/{name}/properties" Read => driver::properties;
        GET "/v1/drivers/{name}/raid/logical_disk_properties" Read => driver::logical_disk_properties;
        GET "/v1/drivers/{name}/vendor_passthru" Read => driver::vendor_passthru;
        POST "/v1/drivers/{name}/vendor_passthru" Operate => driver::vendor_passthru;
        PUT "/v1/drivers/{name}/vendor_passthru" Operate => driver::vendor_passthru;
        DELETE "/v1/drivers/{name}/vendor_passthru" Operate => driver::vendor_passthru;
        GET "/v1/drivers/{name}/vendor_passthru/methods" Read => driver::vendor_methods;
    }
}

//! The roles that each call requires. A call without a permission is refused.

use bessemer_proto::PERMISSIONS;
use bessemer_proto::v1::Permission;

use crate::Role;

/// The permission that a call requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The call is public.
    Nothing,
    /// The caller must have one of `roles`.
    One {
        roles: &'static [Role],
        /// Whether users who are restricted to a project may call. The handler then checks that the
        /// nodes belong to the project.
        by_project: bool,
    },
}

impl Need {
    /// Whether only user roles have this permission.
    pub(crate) fn is_user_only(self) -> bool {
        match self {
            Self::Nothing => false,
            Self::One { roles, .. } => roles.iter().all(|role| role.is_of_a_person()),
        }
    }
}

use Role::{Admin, Conductor, ImageCache, Member, Operator, Reader};

impl Need {
    /// The roles that have a permission.
    #[must_use]
    pub const fn of(permission: Permission) -> Self {
        match permission {
            Permission::Unspecified => whole(&[]),
            Permission::Public => Self::Nothing,
            Permission::Read => whole(&[Admin, Operator, Reader]),
            Permission::ReadNodes => by_project(&[Admin, Operator, Reader]),
            Permission::Operate => whole(&[Admin, Operator]),
            Permission::OperateNodes => by_project(&[Admin, Operator]),
            Permission::Administer => whole(&[Admin]),
            Permission::ReadOrConductor => whole(&[Admin, Operator, Reader, Conductor]),
            Permission::ReadNodesOrConductor => by_project(&[Admin, Operator, Reader, Conductor]),
            Permission::ReadImages => whole(&[Admin, Operator, Reader, Member]),
            Permission::OperateImages => whole(&[Admin, Operator, Member]),
            Permission::PrepareImages => whole(&[Admin, Operator, Member, Conductor, ImageCache]),
            Permission::DeployImages => by_project(&[Admin, Operator, Member]),
            Permission::Member => whole(&[Member]),
            Permission::Conductor => whole(&[Conductor]),
            Permission::ImageCache => whole(&[ImageCache]),
            Permission::MemberOrConductor => whole(&[Member, Conductor]),
        }
    }
}

const fn whole(roles: &'static [Role]) -> Need {
    Need::One { roles, by_project: false }
}

const fn by_project(roles: &'static [Role]) -> Need {
    Need::One { roles, by_project: true }
}

/// The calls that `projects.hardware` can open to a project's admin. Their handlers check it.
pub(crate) const GRANTED: [&str; 6] = [
    "bessemer.v1.NodeService/CreateNode",
    "bessemer.v1.PortService/CreatePort",
    "bessemer.v1.PortService/UpdatePort",
    "POST /v1/nodes",
    "POST /v1/ports",
    "PATCH /v1/ports/{port}",
];

/// Standard services that reveal nothing about the site.
const PUBLIC_RPCS: [&str; 3] = [
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/Watch",
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
];

/// Every RPC of every service, with the permission that its `.proto` file declares.
pub const RPCS: &[(&str, Need)] = &{
    let mut rows = [("", Need::Nothing); PERMISSIONS.len() + PUBLIC_RPCS.len()];
    let mut row = 0;
    while row < rows.len() {
        if row < PERMISSIONS.len() {
            rows[row] = (PERMISSIONS[row].0, Need::of(PERMISSIONS[row].1));
        } else {
            rows[row].0 = PUBLIC_RPCS[row - PERMISSIONS.len()];
        }
        row += 1;
    }
    rows
};

/// The permission of an RPC, named `package.Service/Method`.
#[must_use]
pub fn rpc(what: &str) -> Option<Need> {
    RPCS.iter().find(|(name, _)| *name == what).map(|(_, need)| *need)
}

/// Looks a route up in a table of routes. `HEAD` is a `GET`.
#[must_use]
pub fn route(table: &[(&str, &str, Need)], method: &str, path: &str) -> Option<Need> {
    let method = if method == "HEAD" { "GET" } else { method };
    let is_meant = |(its_method, its_path, _): &&(&str, &str, Need)| {
        *its_method == method && *its_path == path
    };
    table.iter().find(is_meant).map(|(_, _, need)| *need)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bessemer_proto::FILE_DESCRIPTOR_SET;
    use prost::Message;

    use super::*;

    /// Compares with the servers' descriptors, so that a new RPC without an entry fails.
    #[test]
    fn table_matches_served_rpcs() {
        let files = prost_types::FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap();
        let mut defined = BTreeSet::new();
        for file in files.file {
            for service in &file.service {
                for method in &service.method {
                    let (service, method) = (service.name(), method.name());
                    defined.insert(format!("{}.{service}/{method}", file.package()));
                }
            }
        }
        assert!(defined.len() > 60, "{defined:?}");
        let ours = RPCS.iter().filter(|(name, _)| name.starts_with("bessemer."));
        let held: BTreeSet<_> = ours.map(|(name, _)| (*name).to_owned()).collect();
        assert_eq!(held, defined);
        let mut all: Vec<_> = RPCS.iter().map(|(name, _)| name).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), RPCS.len(), "a row is there twice");
    }

    #[test]
    fn service_roles_have_least_privilege() {
        let of = |role: Role| -> BTreeSet<&str> {
            let may =
                |need: &Need| matches!(need, Need::One { roles, .. } if roles.contains(&role));
            RPCS.iter().filter(|(_, need)| may(need)).map(|(name, _)| *name).collect()
        };
        assert_eq!(
            of(Role::ImageCache),
            BTreeSet::from([
                "bessemer.v1.ImageMaintenanceService/GetOriginal",
                "bessemer.v1.ImageReplicaService/FindPreparedImage",
                "bessemer.v1.ImageService/PrepareImage",
            ])
        );
        assert_eq!(
            of(Role::Conductor),
            BTreeSet::from([
                "bessemer.v1.ClusterService/ListMembers",
                "bessemer.v1.ConductorService/FindNode",
                "bessemer.v1.ConductorService/FollowShare",
                "bessemer.v1.ConductorService/Heartbeat",
                "bessemer.v1.ConductorService/ListBootContacts",
                "bessemer.v1.ConductorService/Propose",
                "bessemer.v1.ConductorService/ReportBootContact",
                "bessemer.v1.ContainerService/GetContainerManifest",
                "bessemer.v1.ContainerService/PinContainer",
                "bessemer.v1.ImageRelayService/UpdateRelayMember",
                "bessemer.v1.ImageSourceService/DescribeSource",
                "bessemer.v1.EventService/ListEvents",
                "bessemer.v1.ImageService/PrepareImage",
            ])
        );
        assert!(of(Role::Agent).is_empty());
        for name in of(Role::Member) {
            let (service, _) = name.split_once('/').unwrap();
            let services = [
                ".RaftService",
                ".HostService",
                ".ImageMaintenanceService",
                ".ImageService",
                ".ImageSourceService",
                ".ImageUploadService",
                ".ConductorBmcService",
                ".ConductorConsoleService",
                ".ConductorLogService",
                ".PythonAgentRelayService",
            ];
            let is_status = name.ends_with("/GetPeerStatus") || name.ends_with("/GetClock");
            assert!(is_status || services.iter().any(|its| service.ends_with(its)), "{name}");
        }
    }

    #[test]
    fn readers_change_nothing() {
        for (name, need) in RPCS {
            let Need::One { roles, .. } = need else { continue };
            let (_, method) = name.split_once('/').unwrap();
            let looks = ["Count", "Get", "List", "Select", "Validate", "Wait", "Watch"]
                .iter()
                .any(|verb| method.starts_with(verb));
            if roles.contains(&Reader) {
                assert!(looks, "{name}");
            }
        }
    }
}

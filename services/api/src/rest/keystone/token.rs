//! Keystone's token document, and its mapping to an identity.

use std::collections::BTreeMap;

use bessemer_access::{Identity, Role};
use bessemer_domain::Timestamp;
use bessemer_wire::time;
use serde::Deserialize;

use super::SetupError;
use super::config::KeystoneConfig;

/// The token in Keystone's validation response.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Token {
    expires_at: String,
    pub(super) user: User,
    #[serde(default)]
    roles: Vec<Named>,
    /// The scope: at most one of `project` and `system`. Domain-scoped and unscoped tokens have
    /// neither.
    #[serde(default)]
    project: Option<Project>,
    #[serde(default)]
    system: Option<System>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct User {
    id: String,
    pub(super) name: String,
    domain: Named,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Named {
    name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Project {
    id: String,
    name: String,
    domain: Named,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct System {
    #[serde(default)]
    all: bool,
}

impl Token {
    /// `None` if the timestamp cannot be parsed.
    pub(super) fn expires_at(&self) -> Option<Timestamp> {
        self.expires_at.parse().ok().map(|at| time::from_proto(&at))
    }
}

/// Maps Keystone's roles and projects to ours.
#[derive(Debug)]
pub(super) struct Mapping {
    roles: BTreeMap<String, Role>,
    service_roles: Vec<String>,
    system_projects: Vec<String>,
    /// The domain of `system_projects`, since another domain's admin can give a project any name.
    /// Names of users from other domains include their domain.
    domain: String,
}

impl Mapping {
    /// # Errors
    /// If the configuration names an unknown role.
    pub(super) fn try_new(config: &KeystoneConfig) -> Result<Self, SetupError> {
        let role = |(theirs, ours): (&String, &String)| {
            let role = ours
                .parse::<Role>()
                .ok()
                .filter(|role| role.is_of_a_person() && *role != Role::Auditor);
            let wrong = || SetupError::Role { theirs: theirs.to_string(), ours: ours.to_string() };
            Ok((theirs.clone(), role.ok_or_else(wrong)?))
        };
        Ok(Self {
            roles: config.roles.iter().map(role).collect::<Result<_, SetupError>>()?,
            service_roles: config.service_token_roles.clone(),
            system_projects: config.system_projects.clone(),
            domain: config.project_domain_name.clone(),
        })
    }

    /// `None` if the token has no mapped role, or is scoped to neither a project nor the system.
    pub(super) fn identity(&self, token: &Token) -> Option<Identity> {
        // The highest role sorts first.
        let role = *token.roles.iter().filter_map(|role| self.roles.get(&role.name)).min()?;
        let project = match (&token.system, &token.project) {
            (Some(System { all: true }), None) => None,
            (None, Some(project)) if self.is_of_the_system(project) => None,
            (None, Some(project)) => Some(project.id.as_str()),
            _ => return None,
        };
        let User { id, name, domain } = &token.user;
        let named = if domain.name == self.domain {
            Identity::try_new(role, name, project)
        } else {
            Identity::try_new(role, &format!("{name}@{}", domain.name), project)
        };
        // Fall back to the id, because a name may contain any character.
        named.or_else(|_| Identity::try_new(role, id, project)).ok()
    }

    /// Whether the token has a service role, and so may act for users.
    pub(super) fn is_service(&self, token: &Token) -> bool {
        token.roles.iter().any(|role| self.service_roles.contains(&role.name))
    }

    fn is_of_the_system(&self, project: &Project) -> bool {
        let is_named = |name: &String| {
            *name == project.id || (*name == project.name && self.domain == project.domain.name)
        };
        self.system_projects.iter().any(is_named)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn config(more: Value) -> KeystoneConfig {
        let mut config = json!({ "auth_url": "http://k" });
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(config).unwrap()
    }

    /// The role, name and project that a token for `scope` maps to.
    fn who(config: &KeystoneConfig, roles: &[&str], scope: Value) -> Option<String> {
        user(config, ("alice", "Default"), roles, scope)
    }

    fn user(
        config: &KeystoneConfig,
        (name, domain): (&str, &str),
        roles: &[&str],
        scope: Value,
    ) -> Option<String> {
        let roles: Vec<_> = roles.iter().map(|name| json!({ "id": "r", "name": name })).collect();
        let mut token = json!({
            "expires_at": "2026-12-17T23:02:38.000000Z", "methods": ["password"], "roles": roles,
            "user": { "id": "u1", "name": name, "domain": { "id": "d", "name": domain } },
        });
        token.as_object_mut().unwrap().extend(scope.as_object().unwrap().clone());
        let token: Token = serde_json::from_value(token).unwrap();
        Mapping::try_new(config).unwrap().identity(&token).map(|identity| identity.uri())
    }

    fn project(name: &str, domain: &str) -> Value {
        json!({ "project": { "id": "p1", "name": name, "domain": { "id": "d", "name": domain } } })
    }

    #[test]
    fn maps_system_and_project_scopes() {
        let (config, system) = (config(json!({})), json!({ "system": { "all": true } }));
        let mine = || project("mine", "Default");
        let cases = [
            (&["admin", "member", "reader"][..], system.clone(), Some("bessemer://admin/alice")),
            (&["reader"], system.clone(), Some("bessemer://reader/alice")),
            (&["reader", "member"], mine(), Some("bessemer://operator/alice?project=p1")),
            (&["admin"], mine(), Some("bessemer://admin/alice?project=p1")),
            (&["service"], project("service", "Default"), Some("bessemer://operator/alice")),
            // Another domain's admin can give a project any name.
            (&["admin"], project("service", "Evil"), Some("bessemer://admin/alice?project=p1")),
            (&["gardener"], system, None),
            (&[], mine(), None),
            (&["admin"], json!({}), None),
            (&["admin"], json!({ "domain": { "id": "d", "name": "Default" } }), None),
        ];
        for (roles, scope, expected) in cases {
            assert_eq!(
                who(&config, roles, scope.clone()).as_deref(),
                expected,
                "{roles:?} {scope}"
            );
        }
    }

    #[test]
    fn maps_distinct_users_to_distinct_actors() {
        let (config, system) = (config(json!({})), json!({ "system": { "all": true } }));
        for (name, domain, expected) in [
            ("alice", "Default", "bessemer://reader/alice"),
            ("alice", "Sales", "bessemer://reader/alice@Sales"),
            ("conductor/c1", "Default", "bessemer://reader/u1"),
        ] {
            let found = user(&config, (name, domain), &["reader"], system.clone());
            assert_eq!(found.as_deref(), Some(expected));
        }
    }

    #[test]
    fn applies_configured_roles_and_projects() {
        let roles = json!({ "baremetal_observer": "reader" });
        let config = config(json!({ "system_projects": ["p1"], "roles": roles }));
        let of_p1 = who(&config, &["admin", "baremetal_observer"], project("metal", "Any"));
        assert_eq!(of_p1.as_deref(), Some("bessemer://reader/alice"));
        for wrong in ["boss", "conductor", ""] {
            let roles = [("admin".to_owned(), wrong.to_owned())].into();
            let reason = Mapping::try_new(&KeystoneConfig { roles, ..config.clone() }).unwrap_err();
            assert!(reason.to_string().contains(&format!("`{wrong}`")), "{reason}");
        }
    }
}

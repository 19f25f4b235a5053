//! Maps a token's claims to a name and a role.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Config, InvalidOidc};
use crate::token_error::TokenError;
use crate::{Identity, Role};

/// The configured claim names, and the role of each group.
#[derive(Debug)]
pub(super) struct Claims {
    name: String,
    groups: String,
    project: Option<String>,
    roles: BTreeMap<String, Role>,
}

impl Claims {
    pub(super) fn new(config: &Config) -> Result<Self, InvalidOidc> {
        let invalid = |value: &str, reason: String| InvalidOidc {
            field: "roles",
            value: value.to_owned(),
            reason,
        };
        if config.roles.is_empty() {
            let reason =
                "maps no group to a role, so all users would be refused; add GROUP = \"operator\"";
            return Err(invalid("", reason.to_owned()));
        }
        let mut roles = BTreeMap::new();
        for (group, role) in &config.roles {
            let role: Role = role
                .parse()
                .map_err(|error| invalid(group, format!("has an unknown role: {error}")))?;
            if !role.is_of_a_person() {
                let reason = format!(
                    "has the service role {role}, which requires a certificate; use a user role"
                );
                return Err(invalid(group, reason));
            }
            roles.insert(group.clone(), role);
        }
        Ok(Self {
            name: config.name_claim.clone(),
            groups: config.groups_claim.clone(),
            project: config.project_claim.clone(),
            roles,
        })
    }

    /// The identity for a token's claims.
    pub(super) fn identity(&self, claims: &Value) -> Result<Identity, TokenError> {
        let name = texts(claims, &self.name);
        let [name] = name.as_slice() else {
            return Err(TokenError::NoName { claim: self.name.to_string() });
        };
        let groups = texts(claims, &self.groups);
        // Roles sort from most to least privileged.
        let role =
            groups.iter().filter_map(|group| self.roles.get(*group)).min().ok_or_else(|| {
                let advice = if claims["_claim_names"].get(&self.groups).is_some() {
                    ". The provider left the groups out, as it does if there are too many; \
                     assign application roles, and set `groups_claim = \"roles\"`"
                } else if groups.is_empty() {
                    ". Have the provider put them into the ID token, or correct `groups_claim` \
                     and `scopes`"
                } else {
                    ""
                };
                TokenError::NoRole {
                    name: name.to_string(),
                    claim: self.groups.to_string(),
                    groups: groups.iter().map(|it| (*it).to_owned()).collect(),
                    advice,
                }
            })?;
        let project = match &self.project {
            None => None,
            Some(claim) => match texts(claims, claim).as_slice() {
                [project] => Some(*project),
                [] if matches!(role, Role::Admin | Role::Auditor) => None,
                found => {
                    return Err(TokenError::Projects {
                        name: name.to_string(),
                        claim: claim.to_string(),
                        found: found.iter().map(|it| (*it).to_owned()).collect(),
                    });
                }
            },
        };
        // A project limits an auditor as it does an admin: neither can then verify the history.
        let role = if project.is_some() { role.calls_as() } else { *role };
        Identity::of_provider(role, name, project).map_err(|error| TokenError::Identity { error })
    }
}

/// The values of a string or list claim; empty if it is missing. A name that begins with a slash is
/// a JSON pointer.
fn texts<'a>(claims: &'a Value, name: &str) -> Vec<&'a str> {
    let claim = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
    match claim {
        Some(Value::String(text)) => vec![text],
        Some(Value::Array(texts)) => texts.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn config(project_claim: Option<&str>, roles: &[(&str, &str)]) -> Config {
        Config {
            issuer: "https://id.example.org".to_owned(),
            audience: "bessemer".to_owned(),
            client_secret_file: None,
            scopes: Vec::new(),
            ca_file: None,
            proxy: None,
            roles: roles
                .iter()
                .map(|(group, role)| ((*group).to_owned(), (*role).to_owned()))
                .collect(),
            groups_claim: "/realm_access/roles".to_owned(),
            name_claim: "https://example.org/name".to_owned(),
            project_claim: project_claim.map(str::to_owned),
        }
    }

    #[test]
    fn selects_most_privileged_role() {
        let roles =
            [("metal", "operator"), ("all", "reader"), ("root", "admin"), ("audit", "auditor")];
        let plain = Claims::new(&config(None, &roles)).unwrap();
        let bound = Claims::new(&config(Some("team"), &roles)).unwrap();
        let who = |claims: &Claims, groups: Value, team: Value| {
            let token = json!({
                "https://example.org/name": "ann", "realm_access": { "roles": groups }, "team": team,
            });
            claims.identity(&token).map(|identity| identity.to_string())
        };
        for (groups, expected) in [
            (json!(["all", "metal", "staff"]), Some("operator ann")),
            (json!("all"), Some("reader ann")),
            (json!(["root", "all"]), Some("admin ann")),
            (json!(["all", "audit"]), Some("auditor ann")),
            (json!(["staff"]), None),
            (json!(null), None),
            (json!([7]), None),
        ] {
            let found = who(&plain, groups.clone(), json!("a"));
            assert_eq!(found.as_deref().ok(), expected, "{groups}: {found:?}");
        }
        for (groups, team, expected) in [
            ("all", json!("a"), Some("reader ann of project a")),
            ("all", json!(["a"]), Some("reader ann of project a")),
            ("all", json!(["a", "b"]), None),
            ("audit", json!(null), Some("auditor ann")),
            ("audit", json!("a"), Some("reader ann of project a")),
            ("all", json!(null), None),
            ("all", json!("a b"), None),
            ("root", json!(null), Some("admin ann")),
            ("root", json!("a"), Some("admin ann of project a")),
        ] {
            let found = who(&bound, json!(groups), team.clone());
            assert_eq!(found.as_deref().ok(), expected, "{groups} {team}: {found:?}");
        }
    }

    #[test]
    fn rejects_invalid_actor_names() {
        let claims = Claims::new(&config(None, &[("all", "reader")])).unwrap();
        for name in
            [json!(null), json!(""), json!("a\nb"), json!("conductor/c1"), json!(["a", "b"])]
        {
            let token = json!({
                "https://example.org/name": name, "realm_access": { "roles": "all" },
            });
            claims.identity(&token).unwrap_err();
        }
    }

    #[test]
    fn omitted_groups_are_explained() {
        let config = Config { groups_claim: "groups".into(), ..config(None, &[("a", "reader")]) };
        let token = json!({ "https://example.org/name": "ann", "_claim_names": { "groups": "s" } });
        let error = Claims::new(&config).unwrap().identity(&token).unwrap_err();
        assert!(error.to_string().contains("too many; assign application roles"), "{error}");
    }

    #[test]
    fn accepts_only_user_roles() {
        for roles in [&[] as &[_], &[("metal", "root")], &[("metal", "conductor")]] {
            assert_eq!(Claims::new(&config(None, roles)).unwrap_err().field, "roles");
        }
    }
}

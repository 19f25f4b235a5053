//! A caller's role and name, from a certificate or the token file.

use std::fmt;
use std::str::FromStr;

use strum::{Display, IntoStaticStr, VariantArray};

/// The prefix of the identity URI in a certificate.
const SCHEME: &str = "bessemer://";

/// A name must fit the actor field of an event.
const NAME_BYTES_MAX: usize = 200;

/// The role of a user or service.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Display, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum Role {
    /// A user with full access.
    Admin,
    /// A user who manages nodes and images, but not the cluster.
    Operator,
    /// A reader who also gets events as they are stored, and can therefore verify them.
    Auditor,
    /// A user or program with read-only access.
    Reader,
    /// An API member: runs Raft, and relays users' requests to image caches.
    Member,
    /// A conductor: claims nodes and reports.
    Conductor,
    /// An image cache: copies images from its peers.
    ImageCache,
    /// An agent: acts for the node that its token is bound to.
    Agent,
}

impl Role {
    /// Whether this is a user role, which may authenticate by token.
    #[must_use]
    pub const fn is_of_a_person(self) -> bool {
        matches!(self, Self::Admin | Self::Operator | Self::Auditor | Self::Reader)
    }

    /// The role whose calls this one may make.
    #[must_use]
    pub const fn calls_as(self) -> Self {
        if matches!(self, Self::Auditor) { Self::Reader } else { self }
    }
}

/// An invalid role, name, project or identity URI.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` {reason}")]
pub struct InvalidIdentity {
    pub given: String,
    /// The rest of the message, after the value.
    pub reason: &'static str,
}

impl FromStr for Role {
    type Err = InvalidIdentity;

    fn from_str(text: &str) -> Result<Self, InvalidIdentity> {
        Self::VARIANTS.iter().copied().find(|role| role.into_str() == text).ok_or_else(|| InvalidIdentity {
            given: text.to_owned(),
            reason: "is not a role; use one of admin, operator, auditor, reader, member, conductor, image-cache and agent",
        })
    }
}

/// An authenticated user or service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub role: Role,
    /// The name in the event history.
    pub name: String,
    /// Restricts a user to nodes with this `owner` or `lessee`. `None` allows all nodes.
    pub project: Option<String>,
}

impl Identity {
    /// Validates and creates an identity.
    ///
    /// # Errors
    /// [`InvalidIdentity`] unless the name and project consist of letters, digits, `-`, `_`, `.`
    /// and `@`, or if a service or an auditor has a project.
    pub fn try_new(role: Role, name: &str, project: Option<&str>) -> Result<Self, InvalidIdentity> {
        for text in [Some(name), project].into_iter().flatten() {
            let is_plain =
                |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '@');
            if text.is_empty() || text.len() > NAME_BYTES_MAX || !text.chars().all(is_plain) {
                return Err(InvalidIdentity {
                    given: text.to_owned(),
                    reason: "is not 1 to 200 letters, digits, `-`, `_`, `.` and `@`",
                });
            }
        }
        if let Some(project) = project.filter(|_| !role.is_of_a_person()) {
            return Err(InvalidIdentity {
                given: project.to_owned(),
                reason: "is a project, which only an admin, operator or reader can have",
            });
        }
        if let Some(project) = project.filter(|_| role == Role::Auditor) {
            let reason = "is a project, but an auditor reads the whole history; use `reader`";
            return Err(InvalidIdentity { given: project.to_owned(), reason });
        }
        Ok(Self { role, name: name.to_owned(), project: project.map(str::to_owned) })
    }

    /// Like [`Self::try_new`], for a role by its name.
    ///
    /// # Errors
    /// Also if the role is unknown.
    pub fn parse(role: &str, name: &str, project: Option<&str>) -> Result<Self, InvalidIdentity> {
        Self::try_new(role.parse()?, name, project)
    }

    /// A user of an identity provider. The name never goes into a certificate, so it may have any
    /// letters and the punctuation of e-mail addresses. `/` is reserved for services.
    pub(crate) fn of_provider(
        role: Role,
        name: &str,
        project: Option<&str>,
    ) -> Result<Self, InvalidIdentity> {
        let is_combining = |c: char| ('\u{300}'..='\u{36f}').contains(&c);
        let is_allowed =
            |c: char| c.is_alphanumeric() || is_combining(c) || "-_.@'’+#|=~!$%&*^ ".contains(c);
        if name.is_empty()
            || name.len() > NAME_BYTES_MAX
            || name.trim() != name
            || !name.chars().all(is_allowed)
        {
            return Err(InvalidIdentity {
                given: name.to_owned(),
                reason: "is not a name of 1 to 200 bytes with letters, digits and the punctuation of e-mail addresses",
            });
        }
        Ok(Self { name: name.to_owned(), ..Self::try_new(role, "-", project)? })
    }

    /// The URI for a certificate, such as `bessemer://operator/bob?project=team-a`.
    #[must_use]
    pub fn uri(&self) -> String {
        let Self { role, name, .. } = self;
        match &self.project {
            None => format!("{SCHEME}{role}/{name}"),
            Some(project) => format!("{SCHEME}{role}/{name}?project={project}"),
        }
    }

    /// The identity in a certificate's URIs; `None` unless exactly one has the `bessemer` scheme.
    #[must_use]
    pub fn of_uris(uris: &[String]) -> Option<Self> {
        let mut ours = uris.iter().filter(|uri| uri.starts_with(SCHEME));
        match (ours.next(), ours.next()) {
            (Some(uri), None) => uri.parse().ok(),
            _ => None,
        }
    }

    /// The actor in the event history: `NAME` for a user, and `ROLE/NAME` for an auditor or a service.
    #[must_use]
    pub fn actor(&self) -> String {
        if self.role.is_of_a_person() && self.role != Role::Auditor {
            self.name.clone()
        } else {
            format!("{}/{}", self.role, self.name)
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { role, name, .. } = self;
        write!(f, "{role} {name}")?;
        match &self.project {
            None => Ok(()),
            Some(project) => write!(f, " of project {project}"),
        }
    }
}

impl FromStr for Identity {
    type Err = InvalidIdentity;

    /// Parses the output of [`Self::uri`].
    fn from_str(uri: &str) -> Result<Self, InvalidIdentity> {
        let wrong = || InvalidIdentity {
            given: uri.to_owned(),
            reason: "is not of the form bessemer://ROLE/NAME or bessemer://ROLE/NAME?project=PROJECT",
        };
        let rest = uri.strip_prefix(SCHEME).ok_or_else(wrong)?;
        let (role, rest) = rest.split_once('/').ok_or_else(wrong)?;
        let (name, project) = match rest.split_once('?') {
            None => (rest, None),
            Some((name, query)) => (name, Some(query.strip_prefix("project=").ok_or_else(wrong)?)),
        };
        Self::parse(role, name, project)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_only_valid_identity_uris() {
        for uri in [
            "bessemer://admin/alice",
            "bessemer://operator/bob?project=team-a",
            "bessemer://member/1",
            "bessemer://auditor/carol",
            "bessemer://image-cache/cache-1.example.org",
        ] {
            assert_eq!(uri.parse::<Identity>().unwrap().uri(), uri);
        }
        for wrong in [
            "",
            "alice",
            "https://admin/alice",
            "bessemer://admin",
            "bessemer://admin/",
            "bessemer://root/alice",
            "bessemer://admin/a/b",
            "bessemer://reader/auditor/carol",
            "bessemer://auditor/carol?project=team-a",
            "bessemer://admin/a b",
            "bessemer://admin/alice?project=",
            "bessemer://admin/alice?role=admin",
            "bessemer://conductor/c1?project=team-a",
        ] {
            wrong.parse::<Identity>().unwrap_err();
        }
    }

    #[test]
    fn rejects_certificate_with_two_identities() {
        let uris = |uris: &[&str]| uris.iter().map(|uri| (*uri).to_owned()).collect::<Vec<_>>();
        let one = uris(&["spiffe://x/y", "bessemer://admin/alice"]);
        assert_eq!(Identity::of_uris(&one).unwrap().actor(), "alice");
        assert_eq!(Identity::of_uris(&uris(&["bessemer://admin/a", "bessemer://reader/a"])), None);
        assert_eq!(Identity::of_uris(&[]), None);
    }

    #[test]
    fn actor_names_of_users_and_services_differ() {
        let service = "bessemer://conductor/c1".parse::<Identity>().unwrap().actor();
        assert_eq!(service, "conductor/c1");
        Identity::try_new(Role::Admin, &service, None).unwrap_err();
    }

    #[test]
    fn accepts_wider_names_from_provider() {
        for name in [
            "sean.o'brien@example.org",
            "ann+ops@example.org",
            "jörg",
            "李雷",
            "ann_example.org#EXT#@tenant",
        ] {
            assert_eq!(Identity::of_provider(Role::Reader, name, None).unwrap().actor(), name);
        }
        for name in ["", "conductor/c1", "a\nb", "a\u{202e}b", "<b>"] {
            assert!(Identity::of_provider(Role::Reader, name, None).is_err(), "{name:?}");
        }
    }
}

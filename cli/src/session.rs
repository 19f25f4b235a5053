//! The client and output format of one invocation.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_client::{Client, Error, InvalidEndpoint, Refusal};
use bessemer_domain::Remedy;
use bessemer_domain::site::Host;
use bessemer_host::files::HostDirs;
use bessemer_runtime::tls::{self, Transport};
use clap::Args;
use tonic::Code;

use crate::failure::{Exit, Failure};
use crate::files::context::Context;
use crate::output::{Format, print, quantity};
use crate::remedies::as_command;

/// Retry deadline for an unresponsive cluster: several elections long, but short enough for
/// interactive use.
const DEADLINE: Duration = Duration::from_secs(5);

/// The member to ask if neither a context nor an option names one.
pub(crate) const DEFAULT_API: &str = "http://127.0.0.1:6385";

/// There is no flag for the token, because arguments are visible to all users of the host.
const TOKEN_VARIABLE: &str = "BESSEMER_TOKEN";

/// The client's credentials and trusted CA.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Credentials {
    /// The site's CA certificate (PEM); URLs must then use https://.
    #[arg(long, env = "BESSEMER_CA_FILE", value_name = "FILE", global = true)]
    ca_file: Option<PathBuf>,
    /// Client certificate (PEM).
    #[arg(long, env = "BESSEMER_CERTIFICATE_FILE", value_name = "FILE", global = true)]
    certificate_file: Option<PathBuf>,
    /// Private key of the client certificate (PEM).
    #[arg(long, env = "BESSEMER_KEY_FILE", value_name = "FILE", global = true)]
    key_file: Option<PathBuf>,
    /// File with an access token; BESSEMER_TOKEN can hold the token instead.
    #[arg(long, env = "BESSEMER_TOKEN_FILE", value_name = "FILE", global = true)]
    token_file: Option<PathBuf>,
    /// Refuse hosts of any other site; `cluster status` shows the id.
    #[arg(long, env = "BESSEMER_CLUSTER_ID", value_name = "UUID", global = true)]
    cluster_id: Option<uuid::Uuid>,
}

impl Credentials {
    /// Fills unset options from a context. The certificate and its key are taken as a pair.
    pub(crate) fn or(self, context: Context) -> Self {
        let own = match (self.certificate_file, self.key_file) {
            (None, None) => (context.certificate_file, context.key_file),
            own => own,
        };
        let has_token = std::env::var_os(TOKEN_VARIABLE).is_some_and(|token| !token.is_empty());
        let kept_token = context.token_file.filter(|_| !has_token);
        Self {
            ca_file: self.ca_file.or(context.ca_file),
            certificate_file: own.0,
            key_file: own.1,
            token_file: self.token_file.or(kept_token),
            cluster_id: self.cluster_id.or(context.cluster_id),
        }
    }

    pub(crate) fn into_context(self, api: Vec<String>, actor: Option<String>) -> Context {
        let Self { ca_file, certificate_file, key_file, token_file, cluster_id } = self;
        let confirm = None;
        Context { api, actor, ca_file, certificate_file, key_file, token_file, cluster_id, confirm }
    }

    fn transport(&self) -> Result<Transport, Failure> {
        let config = tls::Config {
            certificate_file: self.certificate_file.clone(),
            key_file: self.key_file.clone(),
            ca_file: self.ca_file.clone(),
            insecure: false,
        };
        config.client(None).map_err(|invalid| {
            // The error names the keys of a configuration file.
            let message =
                ["ca", "certificate", "key"].iter().fold(invalid.to_string(), |message, name| {
                    message.replace(&format!("tls.{name}_file"), &format!("--{name}-file"))
                });
            Failure::refused(message)
        })
    }

    fn token(&self) -> Result<Option<String>, Failure> {
        let token = match &self.token_file {
            None => std::env::var(TOKEN_VARIABLE).ok(),
            Some(path) => Some(crate::files::input::value(path).map_err(|error| {
                Failure::refused(format!("cannot read --token-file {}: {error}", path.display()))
            })?),
        };
        Ok(token.map(|token| token.trim().to_owned()).filter(|token| !token.is_empty()))
    }
}

/// State that all commands share.
pub(crate) struct Session {
    pub client: Client,
    pub format: Format,
    pub actor: String,
    /// Whether the cluster is reached by TLS.
    pub is_secure: bool,
    /// Whether the caller authenticates with a token.
    pub has_token: bool,
    /// The commands that ask at a terminal.
    pub confirm: crate::confirm::Confirm,
    pub transport: Transport,
    token: Option<String>,
    cluster_id: Option<uuid::Uuid>,
    certificate_file: Option<PathBuf>,
}

impl fmt::Debug for Session {
    /// Omits the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Session {
    /// A session on behalf of `actor`. Connects when it is first used.
    pub(crate) fn new(
        api: &[String],
        actor: &str,
        format: Format,
        credentials: &Credentials,
    ) -> Result<Self, Failure> {
        let (transport, token) = (credentials.transport()?, credentials.token()?);
        if token.is_some() && !transport.is_secure() {
            return Err(Failure::refused("a token requires TLS").hint(
                "--ca-file or BESSEMER_CA_FILE names the authority of the site's certificates",
            ));
        }
        let client = client(&transport, token.as_deref(), api)?.with_actor(actor);
        let client = credentials.cluster_id.into_iter().fold(client, Client::with_cluster_id);
        let actor = actor.to_owned();
        Ok(Self {
            client: client.with_deadline(DEADLINE),
            format,
            actor,
            is_secure: transport.is_secure(),
            has_token: token.is_some(),
            confirm: crate::confirm::Confirm::Never,
            transport,
            token,
            cluster_id: credentials.cluster_id,
            certificate_file: credentials.certificate_file.clone(),
        })
    }

    /// A client of other members, with the same credentials and the library's default deadline.
    pub(crate) fn client_of(&self, urls: &[String]) -> Result<Client, Failure> {
        let client = client(&self.transport, self.token.as_deref(), urls)?.with_actor(&self.actor);
        Ok(self.cluster_id.into_iter().fold(client, Client::with_cluster_id))
    }

    /// The host that the caller's certificate belongs to, if it names one.
    pub(crate) fn host_id(&self) -> Option<u64> {
        let pem = std::fs::read_to_string(self.certificate_file.as_ref()?).ok()?;
        let uri = bessemer_host::pki::Certificate::all(&pem).next()?.uris.pop()?;
        uri.rsplit(':').next()?.parse().ok().filter(|id| uri == Host::uri(*id))
    }

    /// Confirms a deletion, if the output is human-readable.
    pub(crate) fn deleted(&self, what: &str) -> Result<(), Failure> {
        if self.format.is_prose() { print(&format!("{what} deleted\n")) } else { Ok(()) }
    }
}

fn client(transport: &Transport, token: Option<&str>, urls: &[String]) -> Result<Client, Failure> {
    let client = Client::over(transport, urls)?;
    match token {
        None => Ok(client),
        Some(token) => client.with_token(token).ok_or_else(|| {
            Failure::refused("the token holds characters that are not valid in a token")
        }),
    }
}

impl From<InvalidEndpoint> for Failure {
    fn from(error: InvalidEndpoint) -> Self {
        Self::refused(error.to_string())
            .hint("--api and BESSEMER_API take URLs such as http://127.0.0.1:6385, or https:// with --ca-file")
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match &error {
            Error::Unreachable { endpoints, last, .. }
                if endpoints.iter().all(|it| it.trim_end_matches('/') == DEFAULT_API) =>
            {
                let message = format!(
                    "no site answers at {DEFAULT_API}, the address for a command without a context: {last}"
                );
                Self::new(Exit::Unreachable, message).hint(first_step(&HostDirs::default().etc()))
            }
            Error::Unreachable { operation, endpoints, waited, last } => Self::new(
                Exit::Unreachable,
                format!(
                    "no answer to {operation} within {} from {}; last error: {last}",
                    quantity::duration(*waited),
                    endpoints.join(", ")
                ),
            )
            .hint("check that the site is running, and that --api, BESSEMER_API or the context has its addresses")
            .hint("an API service also stays silent without a quorum, which `bessemer doctor` reports"),
            Error::Refused(refusal) => {
                let exit = match refusal.code {
                    Code::Internal if refusal.message.contains("recursion limit") => Exit::Refused,
                    Code::Internal | Code::DataLoss | Code::Unknown | Code::Unavailable => {
                        Exit::Failed
                    }
                    _ => Exit::Refused,
                };
                let failure = Self::new(exit, refusal.message.clone());
                match hint(refusal) {
                    Some(hint) => failure.hint(hint),
                    None => failure,
                }
            }
        }
    }
}

/// The advice for a user without a context, on a host with this configuration directory.
fn first_step(etc: &Path) -> &'static str {
    if etc.join("api.toml").try_exists().unwrap_or(true) {
        "this host has a site, but `bessemer init` saved the context only for its own user; try sudo"
    } else {
        "set up a site with `bessemer init --address IP`, or start one for trials with `bessemer dev`. \
         For a site on another host, give --api"
    }
}

/// A suggested fix that the server's message lacks, chosen by the reason code.
pub(crate) fn hint(refusal: &Refusal) -> Option<&'static str> {
    let named = refusal.metadata.get("remedy").and_then(|it| Remedy::named(it));
    if let Some(remedy) = named {
        return Some(as_command(remedy));
    }
    let is_of = |kind: &str| refusal.metadata.get("kind").is_some_and(|of| of == kind);
    Some(match refusal.reason.as_str() {
        _ if refusal.code == Code::Unimplemented => {
            "the API service is older than this CLI; upgrade it"
        }
        "UNAUTHENTICATED" => {
            "authenticate with --token-file, BESSEMER_TOKEN, or --certificate-file and --key-file"
        }
        // No role lifts the rules for projects.
        "PERMISSION_DENIED" if refusal.metadata.contains_key("project") => return None,
        "PERMISSION_DENIED" => "`bessemer token issue` or `pki issue` give people other roles",
        "NODE_NOT_FOUND" => "`bessemer node list` lists the nodes",
        "PORT_NOT_FOUND" => "`bessemer port list` lists the ports",
        "RESOURCE_NOT_FOUND" if is_of("image") => {
            "`bessemer image list` lists the images; a path begins with `./` or `/`"
        }
        "RESOURCE_NOT_FOUND" if is_of("host") => "`bessemer host list` shows the hosts",
        "RESOURCE_NOT_FOUND" if is_of("token") => "`bessemer token list` shows the tokens",
        "IMAGE_PINNED" => "`bessemer image unpin` allows it to be evicted",
        "IMAGE_IN_USE" => "--force evicts it anyway; the next request prepares it again",
        "NO_SUCCESSOR" => {
            "`bessemer conductor list` shows the conductors; --force drains it anyway"
        }
        "CONSOLE_IN_USE" => "--take-over disconnects the current user",
        "MEMBER_NOT_FOUND" | "MEMBER_TAKEN" => "`bessemer cluster status` shows the API services",
        "MEMBER_NOT_READY" => {
            "`bessemer cluster status` shows its progress; `promote --wait` waits for it"
        }
        "NO_CONDUCTOR_FOR_DRIVER" => "`bessemer cluster status` shows the conductors",
        "IMAGE_CHECKSUM_MISSING" => "give --checksum, or --os-hash-algo and --os-hash-value",
        "IMAGE_FORMAT_MISMATCH" => "omit --disk-format to detect the format",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: Code, reason: &str) -> Failure {
        Error::Refused(Box::new(Refusal {
            code,
            reason: reason.to_owned(),
            message: "no node `m9`".to_owned(),
            metadata: [].into(),
        }))
        .into()
    }

    #[test]
    fn adds_hint_to_refusal() {
        let failure = refused(Code::NotFound, "NODE_NOT_FOUND");
        assert_eq!(failure.exit(), Exit::Refused);
        assert_eq!(
            failure.to_string(),
            "error: no node `m9`\nhint: `bessemer node list` lists the nodes"
        );
    }

    #[test]
    fn suggests_image_list_only_for_images() {
        for (kind, has_hint) in [("image", true), ("chassis", false)] {
            let refusal = Refusal {
                code: Code::NotFound,
                reason: "RESOURCE_NOT_FOUND".to_owned(),
                message: String::new(),
                metadata: [("kind".to_owned(), kind.to_owned())].into(),
            };
            let hint = hint(&refusal).is_some_and(|hint| hint.contains("`bessemer image list`"));
            assert_eq!(hint, has_hint, "{kind}");
        }
    }

    #[test]
    fn maps_server_error_to_failure() {
        assert_eq!(refused(Code::Internal, "STORAGE_FAILED").exit(), Exit::Failed);
        assert_eq!(refused(Code::Unavailable, "IMAGE_SOURCE_UNREACHABLE").exit(), Exit::Failed);
    }

    #[test]
    fn maps_unreachable_cluster_to_own_exit_code() {
        let error = Error::Unreachable {
            operation: "get_node",
            endpoints: vec!["http://127.0.0.1:1".into()],
            waited: DEADLINE,
            last: "connection refused".into(),
        };
        assert_eq!(Failure::from(error).exit(), Exit::Unreachable);
    }
}

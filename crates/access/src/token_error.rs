//! The reasons for which a bearer token is not accepted.

use jsonwebtoken::Algorithm;

use crate::identity::InvalidIdentity;
use crate::oidc::ALGORITHMS;

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("the token has been revoked")]
    Revoked,
    #[error("the token is not in this service's token_file or the site's data, or has expired")]
    Unknown,
    #[error("the token has no name in `{claim}`, the name_claim")]
    NoName { claim: String },
    #[error("`{name}` is in no group that has a role here; `{claim}` holds {groups:?}{advice}")]
    NoRole { name: String, claim: String, groups: Vec<String>, advice: &'static str },
    #[error("`{name}` needs one project in `{claim}`, which holds {found:?}")]
    Projects { name: String, claim: String, found: Vec<String> },
    #[error("in the token, {error}")]
    Identity { error: InvalidIdentity },
    #[error(
        "{issuer} did not return its signing keys, so the token cannot be verified; see the \
         API service's log"
    )]
    NoKeys { issuer: String },
    #[error("the token is signed with key `{id}`, which {issuer} does not have")]
    UnknownKey { id: String, issuer: String },
    #[error("the token has no `kid` to select one of {issuer}'s keys")]
    NoKeyId { issuer: String },
    #[error(
        "the token is signed by {name}, which is not supported; set the provider to one of \
         {ALGORITHMS:?}"
    )]
    Algorithm { name: String },
    #[error("the token is not a JSON Web Token with a verifiable signature")]
    Malformed,
    #[error("the token is signed by {algorithm:?}, with a secret instead of the provider's key")]
    SharedSecret { algorithm: Algorithm },
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    NotYetValid,
    #[error("the token is not from {issuer}")]
    OtherIssuer { issuer: String },
    #[error("the token is for another audience: its `aud` does not contain `{audience}`")]
    OtherAudience { audience: String },
    #[error("the token's signature was not made with the provider's key")]
    Signature,
    #[error("the token has no `{claim}`")]
    MissingClaim { claim: String },
    #[error("the token cannot be used: {error}")]
    Other { error: jsonwebtoken::errors::Error },
}

//! Tokens of OpenStack's Keystone: who has one, as Keystone says, and what that is here.

mod config;
mod remembered;
mod service;
mod token;

use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use bessemer_access::{Guard, Identity, Refusal, Who};
use bessemer_runtime::tls::Peer;
use bessemer_wire::{ErrorCode, Failure};
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::config::KeystoneConfig;
use self::remembered::Remembered;
use self::service::{Service, Unanswered};
use self::token::Mapping;
use super::answer;
use super::fault::Fault;
use crate::operations::api::now;

/// Tokens that Keystone is asked about at once; others wait, and find the answer if it was about the same one.
const ASKED_AT_ONCE: usize = 16;

/// What a token that Keystone knows is here.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Standing {
    /// Who has it; the user's name where that is nobody here.
    who: Result<Identity, String>,
    /// Whether it is a service's, which may call for somebody whose own token has ended.
    is_service: bool,
}

/// Lets in who has a token.
#[derive(Debug)]
pub(super) struct Keystone {
    service: Service,
    mapping: Mapping,
    remembered: Remembered,
    asking: Semaphore,
    /// Where tokens are to be had.
    uri: String,
}

impl Keystone {
    /// # Errors
    /// What is wrong with the table. Keystone itself need not be there yet.
    pub(super) fn try_new(config: &KeystoneConfig) -> Result<Self, String> {
        Ok(Self {
            service: Service::try_new(config)?,
            mapping: Mapping::try_new(config)?,
            remembered: Remembered::new(Duration::from_secs(config.token_cache_seconds.into())),
            asking: Semaphore::new(ASKED_AT_ONCE),
            uri: config.www_authenticate_uri.as_ref().unwrap_or(&config.auth_url).clone(),
        })
    }

    /// Who calls `what` with this token, and with a service's beside it if one calls for them.
    pub(super) async fn who(
        &self,
        guard: &Guard,
        what: &str,
        peer: &Peer,
        token: Option<&str>,
        service_token: Option<&str>,
    ) -> Result<Who, Fault> {
        let Some(token) = token else { return Ok(Who::Nobody) };
        let what = what.to_owned();
        let refusal = match self.checked(token, service_token).await {
            Ok(Ok(Standing { who: Ok(identity), .. })) => return Ok(Who::Known(identity)),
            Ok(Ok(Standing { who: Err(who), .. })) => {
                let needed = "a role that rest_keystone.roles names, for a project or the system";
                Refusal::Denied { who, what, needed: needed.to_owned() }
            }
            Ok(Err(why)) => {
                guard.attempt(&what, Some(peer.address)).map_err(Failure::from)?;
                Refusal::Unauthenticated { what, why: why.to_owned() }
            }
            Err(unanswered) => {
                tracing::error!(
                    error = bessemer_runtime::chain(&unanswered),
                    "a token cannot be checked"
                );
                let message =
                    "the token cannot be checked now: Keystone did not validate it; retry later";
                return Err(Fault::new(StatusCode::SERVICE_UNAVAILABLE, "NO_KEYSTONE", message));
            }
        };
        guard.note(&refusal);
        Err(Failure::from(refusal).into())
    }

    /// What the token is, or why it is nothing. As by keystonemiddleware, a service's token must be one, and then the other may have
    /// ended: what somebody asked for may take longer than their token is good.
    async fn checked(
        &self,
        token: &str,
        service_token: Option<&str>,
    ) -> Result<Result<Standing, &'static str>, Unanswered> {
        if let Some(service_token) = service_token
            && !self.standing(service_token, false).await?.is_some_and(|it| it.is_service)
        {
            return Ok(Err(
                "X-Service-Token is not a valid service token: Keystone must accept it, and it needs a role in \
                 rest_keystone.service_token_roles",
            ));
        }
        let standing = self.standing(token, service_token.is_some()).await?;
        Ok(standing.ok_or(
            "Keystone does not know the token, or it has expired, or it is of an application \
             credential with access rules, which are not supported",
        ))
    }

    async fn standing(
        &self,
        token: &str,
        may_have_ended: bool,
    ) -> Result<Option<Standing>, Unanswered> {
        if let Some(standing) = self.remembered.of(token, may_have_ended, Instant::now()) {
            return Ok(Some(standing));
        }
        let _permit = self.asking.acquire().await;
        if let Some(standing) = self.remembered.of(token, may_have_ended, Instant::now()) {
            return Ok(Some(standing));
        }
        let told = self.service.look_up(token, may_have_ended).await?;
        let Some(told) = told else { return Ok(None) };
        let standing = Standing {
            who: self.mapping.identity(&told).ok_or_else(|| told.user.name.clone()),
            is_service: self.mapping.is_service(&told),
        };
        if let Some(end) = told.expires_at() {
            let good_for = end.as_micros().saturating_sub(now().as_micros());
            let good_for = Duration::from_micros(good_for);
            self.remembered.keep(token, standing.clone(), good_for, Instant::now());
        }
        Ok(Some(standing))
    }

    /// 401, and where tokens are to be had.
    pub(super) fn unauthorized(&self) -> Response {
        let message = format!(
            "X-Auth-Token must hold a valid token issued by {}; X-Service-Token, if sent, must hold a service token",
            self.uri
        );
        let reason = ErrorCode::Unauthenticated.reason();
        let fault = Fault::new(StatusCode::UNAUTHORIZED, reason, message).before_resource();
        let mut response = fault.into_response();
        answer::set(&mut response, WWW_AUTHENTICATE, &format!("Keystone uri=\"{}\"", self.uri));
        response
    }
}

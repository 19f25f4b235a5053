//! Reads and edits that are common to all spec-only resources.

use bessemer_domain::machine::Resources;
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::resource::{Edit, Resource, Spec};
use bessemer_domain::tenant::queries::check_port_change;
use bessemer_domain::{CommandBody, RequestError, State};
use prost::Message;
use uuid::Uuid;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Caller;
use crate::handlers::page;
use crate::handlers::reference::NodeReference;

/// A kind of resource: its collection in the state, its command and its message.
pub(crate) struct Kind<S: Spec, M> {
    pub(crate) all: fn(&State) -> &Resources<S>,
    /// Builds the command for an edit, given the current spec if there is one.
    pub(crate) command: fn(Option<&S>, Edit<S>) -> CommandBody,
    pub(crate) message: fn(&Resource<S>) -> M,
}

impl<S: Spec, M> Kind<S, M> {
    /// Applies the edit that `edit` derives from the latest state, and returns the resulting
    /// resource.
    pub(crate) async fn edited(
        &self,
        api: &Api,
        caller: Caller,
        edit: impl FnOnce(&State) -> Result<Edit<S>, RequestError>,
    ) -> Result<M, RequestError> {
        let id = self.edit(api, caller, edit).await?;
        self.committed(api, id)
    }

    /// Reads a resource locally, after this member has applied a command.
    pub(crate) fn committed(&self, api: &Api, id: S::Id) -> Result<M, RequestError> {
        let missing = || RequestError::not_found(S::KIND, &id.to_string());
        api.ledger.look(|state| (self.all)(state).get(id).map(self.message).ok_or_else(missing))
    }

    /// Applies the edit that `edit` derives from the latest state, and returns the resource's id.
    pub(crate) async fn edit(
        &self,
        api: &Api,
        caller: Caller,
        edit: impl FnOnce(&State) -> Result<Edit<S>, RequestError>,
    ) -> Result<S::Id, RequestError> {
        let command = |state: &State| {
            let edit = edit(state)?;
            let before = (self.all)(state).get(edit.id()).map(|it| &it.spec);
            Ok((edit.id(), (self.command)(before, edit)))
        };
        self.put(api, caller, command).await
    }

    /// Submits the command that `meant` derives from the latest state. A retry returns the first
    /// attempt's resource, even if names now resolve differently.
    pub(crate) async fn put(
        &self,
        api: &Api,
        caller: Caller,
        meant: impl FnOnce(&State) -> Result<(S::Id, CommandBody), RequestError>,
    ) -> Result<S::Id, RequestError> {
        let decided = api.look(Freshness::Latest, |state| {
            let first = state.first_outcome(caller.command_id, caller.fingerprint).transpose()?;
            let is_done = first.is_some();
            if let Some(id) = first.and_then(|first| first.subject?.uuid()) {
                return Ok((S::Id::from(id), None));
            }
            let (id, body) = meant(state)?;
            check_port_change(caller.project.as_deref(), state, &body)?;
            Ok::<_, RequestError>((id, (!is_done).then_some(body)))
        });
        let (id, body) = decided.await??;
        let Some(body) = body else { return Ok(id) };
        let accepted = api.submit(caller, body).await?;
        Ok(accepted.subject.and_then(|subject| subject.uuid()).map_or(id, S::Id::from))
    }

    /// Gets a resource by its UUID or a unique key.
    pub(crate) async fn get(
        &self,
        api: &Api,
        reference: &str,
        stale_ok: bool,
    ) -> Result<M, RequestError> {
        let look = |state: &State| find((self.all)(state), reference).map(self.message);
        api.look(Freshness::unless_stale_ok(stale_ok), look).await?
    }

    /// A page, the next page's token, and the revision. `node` selects those of one node.
    pub(crate) async fn page(
        &self,
        api: &Api,
        (size, token): (u32, &str),
        stale_ok: bool,
        node: &str,
    ) -> Result<(Vec<M>, String, u64), RequestError>
    where
        M: Message,
    {
        let size = page::size(size);
        let after = page::after(token)?.map(S::Id::from);
        let state = api.state(Freshness::unless_stale_ok(stale_ok)).await?;
        let node = match node {
            "" => None,
            reference => Some(reference.parse::<NodeReference>()?.find(&state)?.id),
        };
        let page =
            (self.all)(&state).listed(node, after).map(|it| (it.id.into(), (self.message)(it)));
        Ok(page::fill_at(&state, token, page, size))
    }
}

/// Finds a resource by its UUID or a unique key.
pub(crate) fn find<'a, S: Spec>(
    all: &'a Resources<S>,
    reference: &str,
) -> Result<&'a Resource<S>, RequestError> {
    let found = match Uuid::parse_str(reference) {
        Ok(id) => all.get(id.into()),
        Err(_) => {
            let named = |name: &str| all.find(&S::named(name)?);
            named(reference).or_else(|| named(&reference.parse::<MacAddress>().ok()?.to_string()))
        }
    };
    found.ok_or_else(|| RequestError::not_found(S::KIND, reference))
}

/// A request's expected version; 0 means any.
pub(crate) fn expected(version: u64) -> Option<u64> {
    Some(version).filter(|version| *version != 0)
}

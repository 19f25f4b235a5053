//! Readers see no signed URLs and no config drives. Those who may deploy do, because they send them back in later requests.

use std::borrow::Cow;

use bessemer_access::{Role, Who};
use bessemer_wire::{Failure, redact};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Whether the caller may only look.
pub(crate) fn is_reader(who: &Who) -> bool {
    matches!(who, Who::Known(identity) if identity.role == Role::Reader)
}

/// A stored object as the caller may see it.
pub(crate) fn visible_to<'a, T>(who: &Who, stored: &'a T) -> Result<Cow<'a, T>, Failure>
where
    T: Clone + Serialize + DeserializeOwned,
{
    if is_reader(who) { redact::copy(stored).map(Cow::Owned) } else { Ok(Cow::Borrowed(stored)) }
}

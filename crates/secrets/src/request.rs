//! Seals the requests that are stored already.

use bessemer_domain::Invalid;
use bessemer_domain::deployment::{StoredRequest, read_private_map};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;

use crate::private_text::has_unsealed_text;
use crate::{KeyRing, has_unsealed};

/// Whether an object has a secret, or a private part of a URL, in the clear.
#[must_use]
pub fn is_partly_unsealed(map: &JsonMap) -> bool {
    let mut is_found = has_unsealed(map);
    read_private_map(map, &mut |kind, text| is_found |= has_unsealed_text(kind, text));
    is_found
}

/// Whether the request has a private value in the clear.
#[must_use]
pub fn has_unsealed_request(request: &StoredRequest, seals_drives: bool) -> bool {
    let spec = &request.spec;
    let mut is_found = spec.deploy_steps.iter().any(|it| has_unsealed(&it.args))
        || (seals_drives && spec.config_drive.iter().any(|it| it.has_unsealed_parts()));
    request.clone().change_private(&mut |kind, text| is_found |= has_unsealed_text(kind, text));
    is_found
}

impl KeyRing {
    /// Seals all private values of a node's or a rollout's request with the newest key. Without
    /// `seals_drives`, a config drive in the clear stays so.
    ///
    /// # Errors
    /// [`Invalid`] for a value whose key is missing.
    pub fn seal_request(
        &self,
        node: Option<NodeId>,
        request: &mut StoredRequest,
        seals_drives: bool,
    ) -> Result<(), Invalid> {
        request.spec.deploy_steps.iter_mut().try_for_each(|step| self.seal_step(node, step))?;
        let drive =
            request.spec.config_drive.as_mut().filter(|it| seals_drives || it.has_sealed_parts());
        let mut error = drive.and_then(|it| self.seal_drive(it).err());
        request.change_private(&mut |kind, text| {
            error = self.seal_text(kind, text).or_else(|| error.take())
        });
        error.map_or(Ok(()), |it| {
            Err(Invalid::new("deployment", "", format!("cannot be sealed again: {it}")))
        })
    }
}

//! Deploy templates and runbooks. A running plan has its own copy of the steps, so edits do not
//! affect it.

use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::Invalid;
use crate::model::ids::TemplateId;
use crate::plan::template::TemplateSpec;

pub(crate) fn create(state: &State, id: TemplateId, spec: &TemplateSpec) -> Decision {
    spec.check()?;
    state.templates.check_new(id, spec)?;
    Ok(vec![(Subject::Template(id), Event::TemplateCreated { spec: Box::new(spec.clone()) })])
}

pub(crate) fn update(
    state: &State,
    id: TemplateId,
    expected: Option<u64>,
    spec: &TemplateSpec,
) -> Decision {
    let kind = state.templates.existing(id)?.spec.kind;
    if kind != spec.kind {
        let reason = format!("cannot be changed: it is a {kind}");
        return Err(Invalid::new("spec.kind", spec.kind.into_str(), reason).into());
    }
    spec.check()?;
    if !state.templates.check_change(id, expected, spec)? {
        return Ok(Vec::new());
    }
    Ok(vec![(Subject::Template(id), Event::TemplateUpdated { spec: Box::new(spec.clone()) })])
}

pub(crate) fn delete(state: &State, id: TemplateId) -> Decision {
    state.templates.existing(id)?;
    Ok(vec![(Subject::Template(id), Event::TemplateDeleted {})])
}

//! Inspection rules.

use crate::inspection::InspectionRuleSpec;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::InspectionRuleId;

pub(crate) fn create(state: &State, id: InspectionRuleId, spec: &InspectionRuleSpec) -> Decision {
    spec.check()?;
    state.inspection_rules.check_new(id, spec)?;
    let event = Event::InspectionRuleCreated { spec: Box::new(spec.clone()) };
    Ok(vec![(Subject::InspectionRule(id), event)])
}

pub(crate) fn update(
    state: &State,
    id: InspectionRuleId,
    expected: Option<u64>,
    spec: &InspectionRuleSpec,
) -> Decision {
    spec.check()?;
    if !state.inspection_rules.check_change(id, expected, spec)? {
        return Ok(Vec::new());
    }
    let event = Event::InspectionRuleUpdated { spec: Box::new(spec.clone()) };
    Ok(vec![(Subject::InspectionRule(id), event)])
}

pub(crate) fn delete(state: &State, id: InspectionRuleId) -> Decision {
    state.inspection_rules.existing(id)?;
    Ok(vec![(Subject::InspectionRule(id), Event::InspectionRuleDeleted {})])
}

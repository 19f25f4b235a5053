//! Inspection rules.

use bessemer_domain::inspection::InspectionRuleSpec;
use bessemer_domain::resource::Edit;
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::inspection_rule;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::reference::new_id;
use crate::handlers::resource::{Kind, expected, find};

pub(crate) const INSPECTION_RULES: Kind<InspectionRuleSpec, v1::InspectionRule> = Kind {
    all: State::inspection_rules,
    command: |_, edit| match edit {
        Edit::Create { id, spec } => CommandBody::CreateInspectionRule { rule: id, spec },
        Edit::Update { id, expected_version, spec } => {
            CommandBody::UpdateInspectionRule { rule: id, expected_version, spec }
        }
        Edit::Delete { id } => CommandBody::DeleteInspectionRule { rule: id },
    },
    message: inspection_rule::to_proto,
};

impl Api {
    pub(crate) async fn create_inspection_rule(
        &self,
        requester: &Requester,
        request: v1::CreateInspectionRuleRequest,
    ) -> Result<v1::InspectionRule, RequestError> {
        let (caller, request) = requester.identify("create_inspection_rule", request)?;
        let id = new_id(&request.id)?.into();
        let spec = inspection_rule::spec_from_proto(request.spec.as_ref());
        let spec = Box::new(spec?);
        let create = |_: &State| Ok(Edit::Create { id, spec });
        INSPECTION_RULES.edited(self, caller, create).await
    }

    pub(crate) async fn get_inspection_rule(
        &self,
        _requester: &Requester,
        request: v1::GetInspectionRuleRequest,
    ) -> Result<v1::InspectionRule, RequestError> {
        INSPECTION_RULES.get(self, &request.rule, request.stale_ok).await
    }

    pub(crate) async fn list_inspection_rules(
        &self,
        _requester: &Requester,
        request: v1::ListInspectionRulesRequest,
    ) -> Result<v1::ListInspectionRulesResponse, RequestError> {
        let freshness = Freshness::unless_stale_ok(request.stale_ok);
        let state = self.state(freshness).await?;
        let mut rules: Vec<_> = state.inspection_rules().iter().collect();
        rules.sort_by(|one, other| one.spec.order(&other.spec));
        let rules = rules.into_iter().map(inspection_rule::to_proto).collect();
        Ok(v1::ListInspectionRulesResponse { rules, revision: state.tip().revision.0 })
    }

    pub(crate) async fn update_inspection_rule(
        &self,
        requester: &Requester,
        request: v1::UpdateInspectionRuleRequest,
    ) -> Result<v1::InspectionRule, RequestError> {
        let (caller, request) = requester.identify("update_inspection_rule", request)?;
        let spec = inspection_rule::spec_from_proto(request.spec.as_ref());
        let spec = Box::new(spec?);
        let update = |state: &State| {
            let id = find(state.inspection_rules(), &request.rule)?.id;
            Ok(Edit::Update { id, expected_version: expected(request.version), spec })
        };
        INSPECTION_RULES.edited(self, caller, update).await
    }

    pub(crate) async fn delete_inspection_rule(
        &self,
        requester: &Requester,
        request: v1::DeleteInspectionRuleRequest,
    ) -> Result<v1::DeleteInspectionRuleResponse, RequestError> {
        let (caller, request) = requester.identify("delete_inspection_rule", request)?;
        let delete = |state: &State| {
            Ok(Edit::Delete { id: find(state.inspection_rules(), &request.rule)?.id })
        };
        INSPECTION_RULES.edit(self, caller, delete).await?;
        Ok(v1::DeleteInspectionRuleResponse {})
    }
}

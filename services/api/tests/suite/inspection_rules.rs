//! Inspection rules and node validation.

use bessemer_proto::v1;
use prost_types::Value;
use prost_types::value::Kind;

use crate::member::{Running, command_id, new_node, refusal};

fn rule(name: &str, priority: u32, op: &str) -> v1::InspectionRuleSpec {
    let value = Some(Value { kind: Some(Kind::NumberValue(8.0)) });
    let field = "inventory.cpu_count".to_owned();
    let condition =
        v1::InspectionCondition { field, op: op.to_owned(), value, ..Default::default() };
    let word = Some(Value { kind: Some(Kind::StringValue("CUSTOM_BIG".to_owned())) });
    let action =
        v1::InspectionAction { op: "add-trait".to_owned(), value: word, ..Default::default() };
    v1::InspectionRuleSpec {
        name: name.to_owned(),
        priority,
        conditions: vec![condition],
        actions: vec![action],
        ..Default::default()
    }
}

#[tokio::test]
async fn creates_lists_replaces_and_deletes_rules() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    let create = |spec| v1::CreateInspectionRuleRequest {
        command_id: command_id(),
        spec: Some(spec),
        ..Default::default()
    };
    let request = create(rule("late", 1, "!lt"));
    let made = api.client.create_inspection_rule(request.clone()).await.unwrap();
    assert_eq!(api.client.create_inspection_rule(request).await.unwrap(), made, "a repeat");
    assert_eq!(made.spec.as_ref().unwrap().conditions[0].op, "!lt");
    api.client.create_inspection_rule(create(rule("early", 9, "ge"))).await.unwrap();
    let taken = refusal(api.client.create_inspection_rule(create(rule("late", 2, "ge")))).await;
    assert_eq!(taken.reason, "ALREADY_EXISTS", "{taken:?}");
    let wrong = refusal(api.client.create_inspection_rule(create(rule("odd", 2, "like")))).await;
    assert_eq!(wrong.metadata["field"], "spec.conditions[0].op");

    let names = async || -> Vec<String> {
        let listed = api.client.list_inspection_rules(Default::default()).await.unwrap();
        listed.rules.into_iter().map(|rule| rule.spec.unwrap().name).collect()
    };
    assert_eq!(names().await, ["early", "late"]);
    let replace = |version| v1::UpdateInspectionRuleRequest {
        rule: "late".into(),
        version,
        spec: Some(rule("late", 10, "ge")),
        ..Default::default()
    };
    refusal(api.client.update_inspection_rule(replace(7))).await;
    api.client.update_inspection_rule(replace(1)).await.unwrap();
    assert_eq!(names().await, ["late", "early"]);
    let delete =
        v1::DeleteInspectionRuleRequest { command_id: command_id(), rule: "late".to_owned() };
    for _ in 0..2 {
        api.client.delete_inspection_rule(delete.clone()).await.unwrap();
    }
    assert_eq!(names().await, ["early"]);
    api.stop().await;
}

#[tokio::test]
async fn validate_reports_missing_deployment_requirements() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    api.client.create_node(new_node("n")).await.unwrap();
    let lacking = async |deployment: Option<v1::DeploymentSpec>| {
        let request = v1::ValidateNodeRequest { node: "n".into(), deployment };
        let verdicts = api.client.validate_node(request).await.unwrap().interfaces;
        assert_eq!(verdicts.len(), 5);
        assert!(verdicts.iter().all(|verdict| verdict.result == verdict.reason.is_empty()));
        let failed = verdicts.into_iter().filter(|verdict| !verdict.result);
        failed.map(|it| (it.interface, it.reason)).collect::<Vec<_>>()
    };
    let of = |lacking: &[(String, String)], interface: &str| {
        let found = lacking.iter().find(|(name, _)| name == interface);
        found.map(|(_, reason)| reason.clone()).unwrap_or_default()
    };
    let nothing = lacking(None).await;
    assert!(of(&nothing, "boot").contains("no port"), "{nothing:?}");
    assert!(of(&nothing, "deploy").contains("no deployment is given"), "{nothing:?}");
    assert!(of(&nothing, "power").contains("`manage` reads it"), "{nothing:?}");
    assert_eq!(of(&nothing, "management"), "");

    let image = v1::ImageSpec { source: "http://images/a.raw".into(), ..Default::default() };
    let asked = v1::DeploymentSpec { image: Some(image), ..Default::default() };
    assert!(
        of(&lacking(Some(asked.clone())).await, "deploy").contains("deployment.image.checksum")
    );
    let mut whole = asked;
    whole.image.as_mut().unwrap().checksum = "a".repeat(64);
    assert_eq!(of(&lacking(Some(whole.clone())).await, "deploy"), "");
    whole.deploy_interface = "ramdisk".into();
    (whole.image, whole.kernel) = (None, "http://a/k".into());
    assert!(of(&lacking(Some(whole)).await, "deploy").contains("is required with kernel"));
    api.stop().await;
}

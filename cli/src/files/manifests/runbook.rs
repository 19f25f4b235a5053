//! Our own kind, `Runbook`: the fields of `bessemer runbook create`.

use bessemer_domain::plan::template::TemplateKind;
use bessemer_proto::v1::TemplateSpec;
use bessemer_wire::template;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::manifest::Manifest;
use crate::arguments::to_struct;
use crate::failure::Failure;
use crate::files::steps;

/// The desired state of a runbook.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Runbook {
    /// The spec as the API would show it.
    spec: TemplateSpec,
    /// The fields of `spec` that the manifest sets.
    named: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Spec {
    steps: Vec<Value>,
    #[serde(default)]
    traits: Vec<String>,
    #[serde(default)]
    description: String,
    #[serde(default)]
    owner: String,
    #[serde(default)]
    extra: Map<String, Value>,
    public: Option<bool>,
}

impl Runbook {
    pub(super) fn read(manifest: &Manifest) -> Result<Self, Failure> {
        let refused = |invalid: bessemer_domain::Invalid| manifest.refused(&invalid.to_string());
        let Spec { steps, traits, description, owner, extra, public } = manifest.part("spec")?;
        let list = steps::read("spec.steps", steps).map_err(refused)?;
        let given = TemplateSpec {
            kind: TemplateKind::Runbook.into_str().to_owned(),
            name: manifest.name.clone(),
            steps: list.steps,
            orders: list.orders,
            traits,
            description,
            owner,
            extra: Some(to_struct(&extra)),
            public,
            ..TemplateSpec::default()
        };
        let spec = template::spec_from_proto(Some(&given)).map_err(refused)?;
        let named = manifest.part::<Map<String, Value>>("spec")?.into_iter().map(|it| it.0);
        Ok(Self { spec: template::spec_to_proto(&spec), named: named.collect() })
    }

    pub(crate) fn name(&self) -> &str {
        &self.spec.name
    }

    /// The spec to store. The fields that the manifest omits stay as in `current`.
    pub(crate) fn spec_over(&self, current: Option<&TemplateSpec>) -> TemplateSpec {
        let Some(current) = current else { return self.spec.clone() };
        let of = |field: &str| {
            if self.named.iter().any(|it| it == field) { &self.spec } else { current }
        };
        TemplateSpec {
            traits: of("traits").traits.clone(),
            description: of("description").description.clone(),
            owner: of("owner").owner.clone(),
            extra: of("extra").extra.clone(),
            public: of("public").public,
            defer_checks: current.defer_checks,
            ..self.spec.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::manifest::of;
    use super::*;

    fn read(spec: &str) -> Result<Runbook, String> {
        let text = format!("kind: Runbook\nmetadata: {{name: CUSTOM_A}}\nspec: {spec}");
        Runbook::read(&of(&text)[0]).map_err(|it| it.to_string())
    }

    #[test]
    fn keeps_omitted_fields_and_clears_empty_ones() {
        let steps = "steps: [{interface: bios, step: factory_reset, order: 1}]";
        let current = read(&format!("{{{steps}, owner: ada, description: old}}")).unwrap().spec;
        let same = read("{steps: [{step: bios.factory_reset}]}").unwrap();
        assert_eq!(same.spec_over(Some(&current)), current);
        let cleared =
            read(&format!("{{{steps}, description: ''}}")).unwrap().spec_over(Some(&current));
        assert_eq!((&*cleared.owner, &*cleared.description), ("ada", ""));
    }

    #[test]
    fn an_error_names_the_field() {
        for (spec, said) in [
            ("{}", "missing field `steps`"),
            ("{steps: [{step: wait, arguments: {}}]}", "spec.steps[0].arguments"),
            ("{steps: [{step: wait}], trait: A}", "unknown field `trait`"),
        ] {
            let error = read(spec).unwrap_err();
            assert!(error.contains("Runbook `CUSTOM_A`") && error.contains(said), "{error}");
        }
    }
}

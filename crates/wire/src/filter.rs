//! Conversion between `NodeFilter` and selectors.

use std::mem::take;

use bessemer_domain::Invalid;
use bessemer_domain::node::Trait;
use bessemer_domain::selector::{Field, NodeKey, Requirement, Selector};
use bessemer_proto::v1::NodeFilter;

fn text_fields(filter: &mut NodeFilter) -> [(Field, &mut String); 10] {
    [
        (Field::Driver, &mut filter.driver),
        (Field::ResourceClass, &mut filter.resource_class),
        (Field::ConductorGroup, &mut filter.conductor_group),
        (Field::Owner, &mut filter.owner),
        (Field::Lessee, &mut filter.lessee),
        (Field::Shard, &mut filter.shard),
        (Field::Fault, &mut filter.fault),
        (Field::ParentNode, &mut filter.parent_node),
        (Field::Chassis, &mut filter.chassis_id),
        (Field::Conductor, &mut filter.conductor),
    ]
}

fn boolean_fields(filter: &mut NodeFilter) -> [(Field, &mut Option<bool>); 5] {
    [
        (Field::Maintenance, &mut filter.maintenance),
        (Field::Protected, &mut filter.protected),
        (Field::Retired, &mut filter.retired),
        (Field::Allocated, &mut filter.allocated),
        (Field::Failed, &mut filter.failed),
    ]
}

/// Parses the selector of a request, in which an empty text means none.
///
/// # Errors
/// [`Invalid`] for the field `selector`.
pub fn selector_from_proto(text: &str) -> Result<Selector, Invalid> {
    if text.is_empty() { Ok(Selector::default()) } else { text.parse() }
}

/// All conditions of a filter.
///
/// # Errors
/// [`Invalid`] with the filter's field.
pub fn to_selector(mut filter: NodeFilter) -> Result<Selector, Invalid> {
    let mut selector = selector_from_proto(&filter.selector)?;
    let mut require = |field: Field, values: Vec<String>| {
        if !values.is_empty() {
            selector.requirements.push(Requirement::any_of(NodeKey::Field(field), values));
        }
    };
    let states = filter.provision_states.iter().map(|it| Field::State.normalize(it));
    let renamed = |invalid| Invalid { field: "provision_states".to_owned(), ..invalid };
    require(Field::State, states.collect::<Result<_, _>>().map_err(renamed)?);
    for name in &filter.traits {
        require(Field::Trait, vec![name.parse::<Trait>()?.to_string()]);
    }
    for (field, text) in text_fields(&mut filter).into_iter().filter(|it| !it.1.is_empty()) {
        // A malformed `chassis_id` or `fault` has always matched no node.
        let value = if field == Field::ParentNode { field.normalize(text)? } else { take(text) };
        require(field, vec![value]);
    }
    for (field, flag) in boolean_fields(&mut filter) {
        require(field, flag.iter().map(ToString::to_string).collect());
    }
    Ok(selector)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(text: &str) -> NodeFilter {
        NodeFilter { selector: text.to_owned(), ..NodeFilter::default() }
    }

    #[test]
    fn conversion_keeps_every_requirement() {
        let text = "owner=a,owner in (b),owner!=c,lessee,retired=true,retired in (false),\
                    state=active,state in (error,enroll),extra.rack=1,name=n1,failed=true";
        let given: Selector = text.parse().unwrap();
        let converted = to_selector(filter(text)).unwrap().requirements;
        assert_eq!(converted.len(), given.requirements.len());
        assert!(given.requirements.iter().all(|it| converted.contains(it)), "{converted:?}");
    }
}

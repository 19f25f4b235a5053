//! A recorded tree of resources, and the rules that it advertises.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Resources by path. Like real BMCs, it ignores case and a final slash.
#[derive(Debug, Clone)]
pub struct Tree(BTreeMap<String, Value>);

pub(super) fn key(path: &str) -> String {
    path.trim_end_matches('/').to_ascii_lowercase()
}

/// The target path of a link; empty if the value is not a link.
#[must_use]
pub fn target(link: &Value) -> String {
    link["@odata.id"].as_str().unwrap_or_default().to_owned()
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Tree {
    /// Parses a JSON object that maps paths to bodies, as `bessemer bmc probe --record` writes it.
    ///
    /// # Errors
    /// If the input is not a JSON object.
    pub fn parse(json: &[u8]) -> anyhow::Result<Self> {
        let resources: BTreeMap<String, Value> = serde_json::from_slice(json)?;
        Ok(Self(resources.into_iter().map(|(path, body)| (key(&path), body)).collect()))
    }

    /// A resource; `null` if there is none.
    #[must_use]
    pub fn get(&self, path: &str) -> &Value {
        self.0.get(&key(path)).unwrap_or(&Value::Null)
    }

    /// A resource to change, which is created if there is none.
    pub fn edit(&mut self, path: &str) -> &mut Value {
        self.0.entry(key(path)).or_insert_with(|| json!({"@odata.id": path}))
    }

    /// The resource that a link leads to.
    #[must_use]
    pub fn follow(&self, link: &Value) -> &Value {
        self.get(&target(link))
    }

    /// The paths of the members of the collection that a link leads to.
    #[must_use]
    pub fn members(&self, link: &Value) -> Vec<String> {
        self.follow(link)["Members"].as_array().into_iter().flatten().map(target).collect()
    }

    pub(super) fn add_member(&mut self, collection: &str, id: &str, mut body: Value) -> String {
        let path = format!("{}/{id}", collection.trim_end_matches('/'));
        (body["@odata.id"], body["Id"]) = (path.as_str().into(), id.into());
        *self.edit(&path) = body;
        let members = &mut self.edit(collection)["Members"];
        *members = members
            .as_array()
            .into_iter()
            .flatten()
            .cloned()
            .chain([json!({"@odata.id": path})])
            .collect();
        path
    }

    /// Removes a resource, also from its collection.
    pub fn remove(&mut self, path: &str) {
        let path = key(path);
        self.0.remove(&path);
        let collection = path.rsplit_once('/').and_then(|(parent, _)| self.0.get_mut(parent));
        if let Some(members) = collection.and_then(|it| it.get_mut("Members")?.as_array_mut()) {
            members.retain(|member| key(&target(member)) != path);
        }
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// The owner, short name and entry of the action with this target.
    pub(super) fn action(&self, path: &str) -> Option<(String, String, Value)> {
        self.0.iter().find_map(|(owner, body)| {
            let oem =
                body["Oem"].as_object().into_iter().flatten().map(|(_, vendor)| &vendor["Actions"]);
            let mut actions = [&body["Actions"], &body["Actions"]["Oem"]]
                .into_iter()
                .chain(oem)
                .filter_map(Value::as_object)
                .flatten();
            let (name, entry) = actions.find(|(_, entry)| {
                entry["target"].as_str().is_some_and(|it| key(it) == key(path))
            })?;
            Some((owner.clone(), name.rsplit('.').next()?.to_owned(), entry.clone()))
        })
    }

    /// Checks the parameters of an action against its allowable values and its `ActionInfo`.
    pub(super) fn check_parameters(&self, entry: &Value, body: &Value) -> Result<(), String> {
        check_values(entry, body)?;
        let Some(parameters) = self.get(entry["@Redfish.ActionInfo"].as_str().unwrap_or_default())
            ["Parameters"]
            .as_array()
        else {
            return Ok(());
        };
        for (name, value) in
            body.as_object().into_iter().flatten().filter(|(name, _)| !name.starts_with('@'))
        {
            let parameter = parameters
                .iter()
                .find(|it| it["Name"] == **name)
                .ok_or_else(|| format!("The parameter {name} is unknown."))?;
            check_value(name, value, &parameter["AllowableValues"])?;
        }
        let missing = parameters.iter().find(|it| {
            it["Required"] == true
                && it["Name"].as_str().is_some_and(|name| body.get(name).is_none())
        });
        missing.map_or(Ok(()), |parameter| {
            Err(format!("The action requires the parameter {}.", parameter["Name"]))
        })
    }
}

/// Checks the properties of `body` against the annotations of `rules`.
pub(super) fn check_values(rules: &Value, body: &Value) -> Result<(), String> {
    for (name, value) in body.as_object().into_iter().flatten() {
        check_value(name, value, &rules[format!("{name}@Redfish.AllowableValues")])?;
        check_values(&rules[name], value)?;
    }
    Ok(())
}

fn check_value(name: &str, value: &Value, allowed: &Value) -> Result<(), String> {
    // Cisco describes the values in a sentence.
    if ["ImageURI", "Targets"].contains(&name) && texts(allowed).any(|it| it.contains(' ')) {
        return Ok(());
    }
    let mut values = texts(value).chain(value.as_str());
    match values
        .find(|value| texts(allowed).next().is_some() && !texts(allowed).any(|it| it == *value))
    {
        Some(value) => Err(format!("{value} is not allowed for {name}.")),
        None => Ok(()),
    }
}

//! Resources as tables of fields: which are shown to whom, and which a client can set.

use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::resource::{Resource as Kept, Spec};
use bessemer_domain::queries::access::View;

use super::answer;
use super::asked::Asked;
use super::fault::Fault;
use super::json::Json;
use super::query::Query;
use super::shown::{Links, Shown};
use super::version::Microversion;

/// Most resources are shorter, with all their fields.
pub(super) const ITEM_BYTES_USUAL: usize = 4 << 10;

/// Since this version a caller can say which fields it wants.
const FIELDS_SINCE: u16 = 8;

/// Since this version `detail=true` does what `/detail` does.
const DETAIL_SINCE: u16 = 43;

/// What a resource is shown by.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) state: &'a State,
    pub(super) asked: &'a Asked,
}

impl<'a> Context<'a> {
    /// The caller's view of a node.
    pub(super) fn view(&self, node: NodeId) -> Option<View<'a, 'a>> {
        Some(View::new(self.asked.project(), self.state, self.state.node(node)?))
    }
}

/// How a field's value is found.
type Show<T> = for<'a> fn(&'a T, &Context<'a>) -> Shown<'a>;

/// One field of a resource.
pub(super) struct Field<T: 'static> {
    pub(super) name: &'static str,
    /// The version of the API that it came with.
    pub(super) since: u16,
    pub(super) show: Show<T>,
    pub(super) set: Settable,
    pub(super) sortable: bool,
    pub(super) summary: bool,
}

/// When a client may say what a field is to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Settable {
    Never,
    AtCreation,
    Always,
}

impl<T> Field<T> {
    pub(super) const fn new(name: &'static str, since: u16, show: Show<T>) -> Self {
        Self { name, since, show, set: Settable::Never, sortable: true, summary: false }
    }

    /// What a client says at creation, and may change.
    pub(super) const fn settable(self) -> Self {
        Self { set: Settable::Always, ..self }
    }

    /// What no list can be sorted by.
    pub(super) const fn unsortable(self) -> Self {
        Self { sortable: false, ..self }
    }

    /// Shown in lists without details.
    pub(super) const fn summary(self) -> Self {
        Self { summary: true, ..self }
    }
}

/// What all resources have that are what their callers say of them.
impl<S: Spec + 'static> Field<Kept<S>> {
    pub(super) const fn uuid(since: u16) -> Self {
        let uuid = Self::new("uuid", since, |it, _| Shown::Name(&it.id));
        Self { set: Settable::AtCreation, ..uuid.summary() }
    }

    pub(super) const fn node_uuid(since: u16) -> Self {
        let node = Self::new("node_uuid", since, |it, _| match it.spec.node() {
            Some(node) => Shown::Made(node.to_string().into()),
            None => Shown::Nothing,
        });
        Self { set: Settable::AtCreation, ..node }
    }

    pub(super) const fn created_at(since: u16) -> Self {
        Self::new("created_at", since, |it, _| Shown::At(it.created_at))
    }

    pub(super) const fn updated_at(since: u16) -> Self {
        Self::new("updated_at", since, |it, _| (it.version > 1).then_some(it.updated_at).into())
    }
}

/// A kind of resource.
pub(super) struct Resource<T: 'static> {
    /// Where it is under `/v1`; the last word is its name in lists.
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field<T>],
    /// What tells one from the others.
    pub(super) key: fn(&T) -> String,
    /// The version of the API that takes `detail=true`.
    pub(super) detail_since: u16,
}

/// A choice of fields.
pub(super) type Columns<T> = Vec<&'static Field<T>>;

impl<T> Resource<T> {
    pub(super) const fn new(
        name: &'static str,
        fields: &'static [Field<T>],
        key: fn(&T) -> String,
    ) -> Self {
        Self { name, fields, key, detail_since: DETAIL_SINCE }
    }

    /// All that a version has.
    pub(super) fn all(&self, version: Microversion) -> Columns<T> {
        self.fields.iter().filter(|field| field.since <= version.0).collect()
    }

    /// Those that are named, as `fields=a,b`.
    pub(super) fn named(&self, names: &str, version: Microversion) -> Result<Columns<T>, Fault> {
        if version.0 < FIELDS_SINCE {
            return Err(Fault::since("`fields`", FIELDS_SINCE));
        }
        let names = names.split(',').map(str::trim).filter(|name| *name != "links");
        names.map(|name| self.field(name, "fields", version)).collect()
    }

    pub(super) fn field(
        &self,
        name: &str,
        parameter: &str,
        version: Microversion,
    ) -> Result<&'static Field<T>, Fault> {
        let Some(field) = self.fields.iter().find(|field| field.name == name) else {
            let known: Vec<_> = self.all(version).iter().map(|field| field.name).collect();
            return Err(Fault::bad_request(format!(
                "{parameter} `{name}` is not a field of {}; available: {}",
                self.name,
                known.join(", ")
            )));
        };
        if field.since > version.0 {
            return Err(Fault::since(&format!("field `{name}`"), field.since));
        }
        Ok(field)
    }

    /// The fields of one resource: those asked for, or all.
    pub(super) fn columns(&self, query: &mut Query, asked: &Asked) -> Result<Columns<T>, Fault> {
        match query.take("fields") {
            Some(names) => self.named(&names, asked.version),
            None => Ok(self.all(asked.version)),
        }
    }

    /// An answer with one of them.
    pub(super) fn answer(
        &self,
        status: StatusCode,
        item: &T,
        columns: &Columns<T>,
        context: &Context<'_>,
    ) -> Response {
        let mut json = Json::with_capacity(ITEM_BYTES_USUAL);
        self.write(item, columns, context, &mut json);
        answer::written(status, json.into_bytes())
    }

    /// Writes some fields of one, and its links.
    pub(super) fn write(
        &self,
        item: &T,
        columns: &Columns<T>,
        context: &Context<'_>,
        json: &mut Json,
    ) {
        json.raw("{");
        for field in columns {
            (field.show)(item, context).write(json.key(field.name));
            json.raw(",");
        }
        let path = [self.name, &(self.key)(item)].join("/");
        Links { asked: context.asked, path }.write(json.key("links"));
        json.raw("}");
    }
}

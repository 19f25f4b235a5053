//! Resources as tables of fields, with their visibility and writability.

use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::resource::{Resource as StoredResource, Spec};
use bessemer_domain::tenant::queries::View;

use super::answer;
use super::asked::RequestContext;
use super::fault::Fault;
use super::json::Json;
use super::query::Query;
use super::shown::{FieldValue, Links};
use super::version::Microversion;

/// The initial buffer size, enough for most resources with all fields.
pub(super) const ITEM_BYTES_USUAL: usize = 4 << 10;

/// Since this version a caller can say which fields it wants.
const FIELDS_SINCE: u16 = 8;

/// Since this version `detail=true` does what `/detail` does.
const DETAIL_SINCE: u16 = 43;

/// The context for rendering a resource.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) state: &'a State,
    pub(super) asked: &'a RequestContext,
}

impl<'a> Context<'a> {
    /// The caller's view of a node.
    pub(super) fn view(&self, node: NodeId) -> Option<View<'a, 'a>> {
        Some(View::new(self.asked.project(), self.state, self.state.node(node)?))
    }
}

/// A field's accessor.
type Show<T> = for<'a> fn(&'a T, &Context<'a>) -> FieldValue<'a>;

/// One field of a resource.
pub(super) struct Field<T: 'static> {
    pub(super) name: &'static str,
    /// The microversion that introduced the field.
    pub(super) since: u16,
    pub(super) show: Show<T>,
    pub(super) set: Settable,
    pub(super) sortable: bool,
    pub(super) summary: bool,
}

/// When a client may set a field.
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

    /// Allows setting the field at creation and in updates.
    pub(super) const fn settable(self) -> Self {
        Self { set: Settable::Always, ..self }
    }

    /// Forbids sorting by the field.
    pub(super) const fn unsortable(self) -> Self {
        Self { sortable: false, ..self }
    }

    /// Shown in lists without details.
    pub(super) const fn summary(self) -> Self {
        Self { summary: true, ..self }
    }
}

/// The fields common to all spec-only resources.
impl<S: Spec + 'static> Field<StoredResource<S>> {
    pub(super) const fn uuid(since: u16) -> Self {
        let uuid = Self::new("uuid", since, |it, _| FieldValue::Name(&it.id));
        Self { set: Settable::AtCreation, ..uuid.summary() }
    }

    pub(super) const fn node_uuid(since: u16) -> Self {
        let node = Self::new("node_uuid", since, |it, _| match it.spec.node() {
            Some(node) => FieldValue::Made(node.to_string().into()),
            None => FieldValue::Nothing,
        });
        Self { set: Settable::AtCreation, ..node }
    }

    pub(super) const fn created_at(since: u16) -> Self {
        Self::new("created_at", since, |it, _| FieldValue::At(it.created_at))
    }

    pub(super) const fn updated_at(since: u16) -> Self {
        Self::new("updated_at", since, |it, _| (it.version > 1).then_some(it.updated_at).into())
    }
}

/// A kind of resource.
pub(super) struct Resource<T: 'static> {
    /// The path under `/v1`. Its last segment is the key in list responses.
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field<T>],
    /// An item's unique key.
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

    /// All fields of a microversion.
    pub(super) fn all(&self, version: Microversion) -> Columns<T> {
        self.fields.iter().filter(|field| field.since <= version.0).collect()
    }

    /// The fields named by `fields=a,b`.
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
    pub(super) fn columns(
        &self,
        query: &mut Query,
        asked: &RequestContext,
    ) -> Result<Columns<T>, Fault> {
        match query.take("fields") {
            Some(names) => self.named(&names, asked.version),
            None => Ok(self.all(asked.version)),
        }
    }

    /// A response with one item.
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

    /// Writes an item's selected fields and its links.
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

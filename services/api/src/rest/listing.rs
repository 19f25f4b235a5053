//! Sorts, paginates and streams lists of resources.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::convert::Infallible;
use std::fmt::Display;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_ledger::Ledger;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use uuid::Uuid;

use super::answer;
use super::asked::RequestContext;
use super::fault::Fault;
use super::json::Json;
use super::query::Query;
use super::resource::{Columns, Context, Field, ITEM_BYTES_USUAL, Resource};

/// The maximum and default page size; Ironic's `max_limit`.
pub(super) const LIMIT_MAX: usize = 1000;

/// Items serialized in one chunk, during which no command is applied.
const ITEMS_IN_PIECE: usize = 16;

impl<T> Resource<T> {
    /// Takes the list parameters from the query. `detailed` is set for a `/detail` path.
    pub(super) fn listing(
        &'static self,
        query: &mut Query,
        asked: &RequestContext,
        detailed: bool,
    ) -> Result<Listing<T>, Fault> {
        let version = asked.version;
        let (names, detail) = (query.take("fields"), query.take_flag("detail")?);
        if detail.is_some() && version.0 < self.detail_since {
            return Err(Fault::since("`detail`", self.detail_since));
        }
        let columns = match names {
            Some(_) if detailed || detail == Some(true) => {
                let message = "`fields` and `detail` are mutually exclusive";
                return Err(Fault::bad_request(message));
            }
            Some(names) => self.named(&names, version)?,
            None if detailed || detail == Some(true) => self.all(version),
            None => self.all(version).into_iter().filter(|field| field.summary).collect(),
        };
        let limit = match query.take_number("limit")? {
            None => LIMIT_MAX,
            Some(0) => return Err(Fault::bad_request("limit `0` is not positive")),
            Some(limit) => limit.min(LIMIT_MAX),
        };
        let sort_key = query.take("sort_key").filter(|key| key != "id");
        let sort = sort_key.map(|key| self.field(&key, "sort_key", version)).transpose()?;
        if let Some(field) = sort.filter(|field| !field.sortable) {
            let message = format!("sort_key `{}` is not sortable", field.name);
            return Err(Fault::bad_request(message));
        }
        let descending = match query.take("sort_dir").as_deref() {
            None | Some("asc") => false,
            Some("desc") => true,
            Some(other) => {
                let message = format!("sort_dir `{other}` is neither asc nor desc");
                return Err(Fault::bad_request(message));
            }
        };
        let marker = query.take("marker");
        Ok(Listing { resource: self, columns, limit, sort, descending, marker })
    }
}

/// A list's columns, order and page.
pub(super) struct Listing<T: 'static> {
    resource: &'static Resource<T>,
    pub(super) columns: Columns<T>,
    limit: usize,
    sort: Option<&'static Field<T>>,
    descending: bool,
    marker: Option<String>,
}

impl<T> Listing<T> {
    /// The id after which the page starts, if it is in the order of ids. Earlier items need not be
    /// passed to [`Self::page`].
    pub(super) fn after(&self) -> Option<Uuid> {
        self.marker.as_deref().filter(|_| self.is_by_id())?.parse().ok()
    }

    const fn is_by_id(&self) -> bool {
        self.sort.is_none() && !self.descending
    }

    /// Selects the page from `items`, which are ordered by id. `path` and `query` are those of the
    /// request. In that order, no item beyond the page is read.
    pub(super) fn page<I: Borrow<T>>(
        self,
        items: impl Iterator<Item = I>,
        context: &Context<'_>,
        path: &str,
        query: &[(String, String)],
    ) -> Result<Page<T, I>, Fault> {
        let key = |item: &I| (self.resource.key)(item.borrow());
        let page: Vec<I> = match self.after().map(|id| id.to_string()) {
            Some(marker) => items.skip_while(|item| key(item) <= marker).take(self.limit).collect(),
            None if self.is_by_id() && self.marker.is_none() => items.take(self.limit).collect(),
            None => self.rearranged(items.collect(), context)?,
        };
        let next = page.last().filter(|_| page.len() == self.limit).map(|last| {
            let mut link = format!("{}?", context.asked.link(path));
            let kept = query.iter().filter(|(name, _)| name != "marker" && name != "limit");
            for (name, value) in kept {
                link.push_str(&format!("{name}={}&", escaped(value)));
            }
            link.push_str(&format!("limit={}&marker={}", self.limit, escaped(&key(last))));
            link
        });
        Ok(Page { listing: self, items: page, next, asked: context.asked.clone() })
    }

    /// The page in another order, or after a marker that is no id.
    fn rearranged<I: Borrow<T>>(
        &self,
        mut items: Vec<I>,
        context: &Context<'_>,
    ) -> Result<Vec<I>, Fault> {
        if let Some(field) = self.sort {
            let value = |item: &I| (field.show)(item.borrow(), context).into_value();
            let mut sorted: Vec<_> = items.into_iter().map(|item| (value(&item), item)).collect();
            sorted.sort_by(|(a, _), (b, _)| compare(a, b));
            items = sorted.into_iter().map(|(_, item)| item).collect();
        }
        if self.descending {
            items.reverse();
        }
        let first = match &self.marker {
            None => 0,
            Some(marker) => {
                match items.iter().position(|item| (self.resource.key)(item.borrow()) == *marker) {
                    Some(place) => place + 1,
                    None => self.resume_index(marker, &items)?,
                }
            }
        };
        Ok(items.into_iter().skip(first).take(self.limit).collect())
    }

    /// The index at which to resume if the marker's item has left the list.
    fn resume_index<I: Borrow<T>>(&self, marker: &str, items: &[I]) -> Result<usize, Fault> {
        let key = |item: &I| (self.resource.key)(item.borrow());
        let id = Uuid::parse_str(marker).ok().filter(|_| self.sort.is_none());
        let Some(id) = id.map(|id| id.to_string()) else {
            let name = self.resource.name;
            return Err(Fault::bad_request(format!("marker `{marker}` is not one of the {name}")));
        };
        let is_before = |item: &I| if self.descending { key(item) > id } else { key(item) < id };
        Ok(items.partition_point(is_before))
    }
}

/// The items of one response, from a single snapshot.
pub(super) struct Page<T: 'static, I> {
    listing: Listing<T>,
    items: Vec<I>,
    /// The link to the next page.
    next: Option<String>,
    asked: RequestContext,
}

impl<T, I: Borrow<T> + Send + 'static> Page<T, I> {
    /// Streams the response in chunks, because a thousand nodes take megabytes. Related data, such
    /// as a node's conductor, is read for each chunk, so that a stalled client keeps no old state
    /// alive.
    pub(super) fn answer(self, ledger: &Ledger) -> Response {
        let ledger = ledger.clone();
        let firsts = (0..self.items.len().max(1)).step_by(ITEMS_IN_PIECE);
        let pieces = firsts.map(move |first| ledger.look(|state| self.piece(first, state)));
        let pieces = futures::stream::iter(pieces.map(Ok::<_, Infallible>));
        answer::written(StatusCode::OK, Body::from_stream(pieces))
    }

    /// Serializes the chunk that starts at `first`. The first and last chunks include the envelope.
    fn piece(&self, first: usize, state: &State) -> Vec<u8> {
        let Listing { resource, columns, .. } = &self.listing;
        let context = Context { state, asked: &self.asked };
        let end = self.items.len().min(first + ITEMS_IN_PIECE);
        let mut json = Json::with_capacity((end - first) * ITEM_BYTES_USUAL);
        if first == 0 {
            json.raw("{").key(resource.name.rsplit('/').next().unwrap_or_default()).raw("[");
        }
        for (place, item) in (first..).zip(&self.items[first..end]) {
            if place > 0 {
                json.raw(",");
            }
            resource.write(item.borrow(), columns, &context, &mut json);
        }
        if end == self.items.len() {
            json.raw("]");
            if let Some(next) = &self.next {
                json.raw(",").key("next").text(&[next]);
            }
            json.raw("}");
        }
        json.into_bytes()
    }
}

/// Nulls sort first, as in databases.
fn compare(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::Null, Value::Null) => Ordering::Equal,
        (Value::Null, _) => Ordering::Less,
        (_, Value::Null) => Ordering::Greater,
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Number(a), Value::Number(b)) => {
            a.as_f64().partial_cmp(&b.as_f64()).unwrap_or(Ordering::Equal)
        }
        _ => Ordering::Equal,
    }
}

/// The characters to percent-encode in a query.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b',');

/// Percent-encodes a query value.
fn escaped(text: &str) -> impl Display {
    utf8_percent_encode(text, IN_QUERY)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sorts_nulls_first() {
        let mut values = [json!("b"), json!(null), json!("a")];
        values.sort_by(compare);
        assert_eq!(values, [json!(null), json!("a"), json!("b")]);
        assert_eq!(compare(&json!(9), &json!(10)), Ordering::Less);
        assert_eq!(compare(&json!(true), &json!(false)), Ordering::Greater);
    }

    #[test]
    fn values_are_escaped_in_links() {
        assert_eq!(escaped("wait call-back").to_string(), "wait%20call-back");
        assert_eq!(escaped("a,b&c=é").to_string(), "a,b%26c%3D%C3%A9");
    }
}

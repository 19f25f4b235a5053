//! Lists that come in pages.

use bessemer_proto::v1::{ListNodesRequest, Node, NodeFilter};

use crate::{Client, Error, Refusal};

/// The largest page that the API returns.
pub const PAGE_SIZE: u32 = 1000;

/// Collects all pages of a list. `page` takes a page token, and returns items and the next token.
///
/// # Errors
/// The first error of `page`.
pub async fn pages<T, F>(mut page: impl FnMut(String) -> F) -> Result<Vec<T>, Error>
where
    F: Future<Output = Result<(Vec<T>, String), Error>>,
{
    let mut items = Vec::new();
    let mut token = String::new();
    loop {
        let (more, next) = page(token).await?;
        items.extend(more);
        if next.is_empty() {
            return Ok(items);
        }
        token = next;
    }
}

impl Client {
    /// All nodes that match the filter.
    ///
    /// # Errors
    /// [`Error`] if a page was refused, if no member responded in time, or if the member is too old
    /// for the filter's selector.
    pub async fn all_nodes(&self, filter: &NodeFilter) -> Result<Vec<Node>, Error> {
        self.node_pages(filter, false).await
    }

    /// [`Self::all_nodes`] without their config drives, which can be most of their size.
    ///
    /// # Errors
    /// As for [`Self::all_nodes`].
    pub async fn all_nodes_without_config_drives(
        &self,
        filter: &NodeFilter,
    ) -> Result<Vec<Node>, Error> {
        self.node_pages(filter, true).await
    }

    async fn node_pages(
        &self,
        filter: &NodeFilter,
        without_config_drives: bool,
    ) -> Result<Vec<Node>, Error> {
        pages(|page_token| async move {
            let request = ListNodesRequest {
                page_size: PAGE_SIZE,
                page_token,
                filter: Some(filter.clone()),
                without_config_drives,
                ..Default::default()
            };
            let page = self.list_nodes(request).await?;
            if !filter.selector.is_empty() && !page.selector_applied {
                return Err(selector_ignored());
            }

            Ok((page.nodes, page.next_page_token))
        })
        .await
    }
}

pub(crate) fn selector_ignored() -> Error {
    Error::Refused(Box::new(Refusal {
        code: tonic::Code::FailedPrecondition,
        reason: "FILTER_IGNORED".to_owned(),
        message: "the API service does not support this selector; upgrade all API services"
            .to_owned(),
        metadata: [("field".to_owned(), "filter.selector".to_owned())].into(),
    }))
}

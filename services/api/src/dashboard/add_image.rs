//! The form for preparing an image.

use std::time::Duration;

use axum::extract::State;
use axum::response::{Html as HtmlResponse, IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_proto::v1;
use futures::TryStreamExt;
use maud::{Html, html};
use serde::Deserialize;

use super::layout::{self, Page, Tab};
use super::problem::Problem;
use super::{Dashboard, Shared};
use crate::handlers::caller::Requester;

/// How long the browser waits. Proxies end a request after 30 s or more.
const WAIT: Duration = Duration::from_secs(20);

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Fields {
    source: String,
    checksum: String,
    name: String,
}

/// `GET /images/add`
pub(super) async fn form(State(dashboard): Shared) -> HtmlResponse<String> {
    page(&dashboard, &Fields::default(), &html! {})
}

/// `POST /images/add`. A repeated request joins the running preparation.
pub(super) async fn add(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Form(fields): Form<Fields>,
) -> Response {
    let image = v1::ImageSpec {
        source: fields.source.trim().to_owned(),
        checksum: fields.checksum.trim().to_owned(),
        ..Default::default()
    };
    let request = v1::PrepareImageRequest {
        image: Some(image),
        name: fields.name.trim().to_owned(),
        ..Default::default()
    };
    let api = std::sync::Arc::clone(&dashboard.api);
    let work = tokio::spawn(async move {
        api.prepare_image(&Requester::new(who), request).await?.try_for_each(async |_| Ok(())).await
    });
    match tokio::time::timeout(WAIT, work).await {
        Ok(Ok(Ok(()))) => Redirect::to("/images").into_response(),
        Ok(Ok(Err(error))) => {
            let problem = Problem::from(error);
            (problem.status(), page(&dashboard, &fields, &problem.notice())).into_response()
        }
        Ok(Err(_)) | Err(_) => {
            let notice = html! { p.panel role="status" { "The image is still being prepared, and appears under Images when it is ready. Submit again to wait for the result." } };
            page(&dashboard, &fields, &notice).into_response()
        }
    }
}

fn page(dashboard: &Dashboard, fields: &Fields, notice: &Html) -> HtmlResponse<String> {
    let main = html! {
        (notice)
        section.panel.narrow {
            h1 { "Add an image" }
            form method="post" action="/images/add" {
                (layout::input("URL", "source", &fields.source, "the image cache downloads it and converts it to raw"))
                (layout::input("Checksum", "checksum", &fields.checksum, "SHA-256 or SHA-512, or the URL of a checksum file"))
                (layout::input("Name", "name", &fields.name, "default: the file's name"))
                div.actions { button.primary { "Add" } a.button href="/images" { "Cancel" } }
            }
        }
    };
    HtmlResponse(
        Page { tab: Tab::Images, title: "Add an image", live: None, scripts: &[] }
            .with(&dashboard.api, &main)
            .into_string(),
    )
}

//! A service behind the member that is silent, refusing or slow is named in the error.

use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::conductor::Registration;
use bessemer_domain::model::ids::ConductorId;
use bessemer_proto::{message, v1};
use futures::future::join_all;
use tokio::net::TcpListener;

use crate::member::{CONDUCTOR, Running};
use crate::orders::why;

const BEHAVIOURS: [&str; 3] = ["silent", "refusing", "slow"];

/// Returns the URL of a peer. A slow one speaks HTTP/2, and never finishes a request.
async fn peer(behaviour: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        match behaviour {
            "silent" => std::future::pending().await,
            "refusing" => while listener.accept().await.is_ok() {},
            _ => axum::serve(listener, axum::Router::new().fallback(std::future::pending::<()>))
                .await
                .unwrap(),
        }
    });
    url
}

#[tokio::test]
async fn failed_image_cache_is_not_blamed_on_the_member() {
    let cases = BEHAVIOURS
        .into_iter()
        .flat_map(|it| [(it, "golden"), (it, "glance://0b3e4bd4-46a5-4bb5-8f4c-5d5f6f0a1c11")]);
    join_all(cases.map(async |(behaviour, source)| {
        let dir = tempfile::tempdir().unwrap();
        let url = peer(behaviour).await;
        let api = Running::start_by(dir.path(), |it| it.image_caches = vec![url.clone()]).await;
        api.register().await;
        api.create("n").await;
        let image = Some(message!(v1::ImageSpec { source: source.into() }));
        let deployment = Some(message!(v1::DeploymentSpec { image }));
        let request = message!(v1::DeployNodeRequest { node: "n".into(), deployment });
        let result = api.client.clone().with_deadline(Duration::ZERO).deploy_node(request).await;
        assert!(format!("{result:?}").contains(&url), "{behaviour}: {result:?}");
        assert_eq!(why(result), "NO_IMAGE_CACHE/", "{behaviour}");
    }))
    .await;
}

#[tokio::test]
async fn list_of_images_names_a_failed_cache() {
    join_all(BEHAVIOURS.map(async |behaviour| {
        let dir = tempfile::tempdir().unwrap();
        let url = peer(behaviour).await;
        let api = Running::start_by(dir.path(), |it| it.image_caches = vec![url.clone()]).await;
        let client = api.client.clone().with_deadline(Duration::ZERO);
        let result = client.list_images(v1::ListImagesRequest {}).await;
        assert!(format!("{result:?}").contains(&url), "{behaviour}: {result:?}");
        assert_eq!(why(result), "NO_IMAGE_CACHE/", "{behaviour}");
    }))
    .await;
}

#[tokio::test]
async fn failed_conductor_is_not_blamed_on_the_member() {
    join_all(BEHAVIOURS.map(async |behaviour| {
        let dir = tempfile::tempdir().unwrap();
        let api = Running::start(dir.path()).await;
        let url = peer(behaviour).await;
        let registration = Box::new(Registration {
            incarnation: api.incarnation,
            conductor_group: String::new(),
            hardware_types: ["fake".to_owned()].into(),
            address: url.clone(),
            settings: Default::default(),
        });
        let conductor = ConductorId::try_new("c").unwrap();
        api.command(CommandBody::RegisterConductor { conductor, registration }).await.unwrap();
        api.create("n").await;
        let request = message!(v1::GetNodeHealthRequest { node: "n".into() });
        let result =
            api.client.clone().with_deadline(Duration::ZERO).get_node_health(request).await;
        assert!(format!("{result:?}").contains(&url), "{behaviour}: {result:?}");
        assert_eq!(why(result), "CONDUCTOR_UNREACHABLE/", "{behaviour}");
    }))
    .await;
}

#[tokio::test]
async fn probe_tells_an_offline_conductor_from_an_unknown_group() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::start(dir.path()).await;
    api.register_with(&["redfish"]).await;
    let conductor = ConductorId::try_new(CONDUCTOR).unwrap();
    let expiry = CommandBody::ExpireConductor { conductor, incarnation: api.incarnation };
    api.command(expiry).await.unwrap();
    for (group, expected) in [("", "INVALID_FIELD/CONDUCTOR_OFFLINE"), ("other", "INVALID_FIELD/")]
    {
        let request = message!(v1::ProbeBmcRequest { conductor_group: group.into() });
        assert_eq!(why(api.client.probe_bmc(request).await), expected);
    }
}

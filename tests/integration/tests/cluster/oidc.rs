//! OpenID Connect tokens over gRPC, in Ironic's REST API and in the dashboard.

use std::time::Duration;

use bessemer_testkit::{Cluster, Options, wait_for};
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};

use crate::access::{alone, bessemer, browser, nobody};
use crate::identity_provider::{IdentityProvider, now};

const PATIENCE: Duration = Duration::from_secs(60);

async fn start(provider: &IdentityProvider) -> Cluster {
    let member_config = format!(
        "[oidc]\nissuer = {:?}\naudience = \"metal\"\nca_file = {:?}\nclient_secret_file = {:?}\nproject_claim = \"team\"\n\
         roles = {{ admins = \"admin\", metal = \"operator\", staff = \"reader\" }}\n",
        provider.issuer(),
        provider.ca_file(),
        provider.secret_file(),
    );
    Cluster::start(&Options { member_config, conductors: 1, ..alone() }).await.unwrap()
}

/// The REST API's response to a request with this token.
async fn answer(cluster: &Cluster, token: &str) -> (StatusCode, Option<String>, String) {
    let url = format!("{}/v1/nodes", cluster.rest_url(1).unwrap());
    let request = browser(&nobody(cluster)).get(url).header("x-auth-token", token);
    let answer = request.send().await.unwrap();
    let retry_after = answer.headers().get("retry-after").map(|it| it.to_str().unwrap().to_owned());
    (answer.status(), retry_after, answer.text().await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_token_works_on_every_front_end() {
    let mut provider = IdentityProvider::start().await;
    let cluster = start(&provider).await;
    let ann = provider.token(&provider.claims("ann", &["staff", "admins"]));
    let create = ["node", "create", "--name", "n1", "--driver", "fake"];
    let output = bessemer(&cluster, &ann, &create);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(cluster.events("n1").await.unwrap()[0].actor, "ann");
    assert_eq!(answer(&cluster, &ann).await.0, 200);

    let url = cluster.dashboard_url(1).unwrap();
    let http = browser(&nobody(&cluster));
    let sign_in = http.post(format!("{url}/sign-in")).header("sec-fetch-site", "same-origin");
    let sign_in = sign_in.header("content-type", "application/x-www-form-urlencoded");
    let signed_in = sign_in.body(format!("token={ann}")).send().await.unwrap();
    let cookie = signed_in.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap();
    let page = http.get(format!("{url}/cluster")).header("cookie", cookie).send().await.unwrap();
    assert_eq!(page.status(), 200);

    // A project-scoped user sees only the project's nodes, of which there are none.
    let mut bob = provider.claims("bob", &["metal"]);
    bob["team"] = json!("team-a");
    let bob = provider.token(&bob);
    let listed = bessemer(&cluster, &bob, &["node", "list", "-o", "name"]);
    assert!(listed.status.success() && listed.stdout.is_empty(), "{listed:?}");
    let (status, _, text) = answer(&cluster, &bob).await;
    assert_eq!((status, text.as_str()), (StatusCode::OK, r#"{"nodes":[]}"#));

    // An unknown key id refreshes the keys, which invalidates the old ones.
    provider.change_key();
    let renewed = provider.token(&provider.claims("ann", &["admins"]));
    wait_for("a token with a new key", PATIENCE, async || match answer(&cluster, &renewed).await {
        (StatusCode::OK, ..) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await
    .unwrap();
    assert_ne!(answer(&cluster, &ann).await.0, 200);

    // Cached keys work without the provider.
    provider.stop().await;
    let later = provider.token(&provider.claims("ann", &["admins"]));
    assert_eq!(answer(&cluster, &later).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_token_with_wrong_signature_audience_or_time() {
    let provider = IdentityProvider::start().await;
    let cluster = start(&provider).await;
    let good = provider.claims("ann", &["admins"]);
    assert_eq!(answer(&cluster, &provider.token(&good)).await.0, 200);
    let with = |claim: &str, value: Value| {
        let mut claims = good.clone();
        claims[claim] = value;
        provider.token(&claims)
    };
    let header = |header: Value| provider.signed(&header, &good);
    let unsigned = header(json!({"alg": "none"}));
    let (unsigned, _) = unsigned.rsplit_once('.').unwrap();
    for (token, reason) in [
        (with("aud", json!("others")), "its `aud` does not contain `metal`"),
        (with("iss", json!("https://id.example.org")), "the token is not from https://127"),
        (with("exp", json!(now() - 60)), "the token has expired"),
        (with("nbf", json!(now() + 120)), "the token is not valid yet"),
        (with("groups", json!(["strangers"])), "`ann` is in no group that has a role here"),
        (with("preferred_username", json!(null)), "no name in `preferred_username`"),
        (provider.forged(&good), "with a secret instead of the provider's key"),
        (format!("{unsigned}."), "not a JSON Web Token with a verifiable signature"),
        (header(json!({"alg": "ES256", "kid": "other"})), "signed with key `other`, which"),
    ] {
        let (status, _, text) = answer(&cluster, &token).await;
        assert!(status == 401 && text.contains(reason), "{reason}: {status} {text}");
    }

    // Repeated guesses are rate-limited, and unknown key ids do not flood the provider.
    let asked = provider.asked();
    let mut last = None;
    for number in 0..50 {
        let guess = header(json!({"alg": "ES256", "kid": number.to_string()}));
        last = Some(answer(&cluster, &guess).await);
    }
    let (status, retry_after, text) = last.unwrap();
    assert!(status == 429 && text.contains("10 sign-ins may fail at once"), "{status} {text}");
    let seconds: u64 = retry_after.unwrap().parse().unwrap();
    assert!((1..=5).contains(&seconds), "{seconds}");
    assert!(provider.asked() - asked <= 10, "{} times", provider.asked() - asked);
    assert_eq!(answer(&cluster, &provider.token(&good)).await.0, 200, "who is known is let in");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_signs_in_at_the_provider() {
    let provider = IdentityProvider::start().await;
    let cluster = start(&provider).await;
    let url = cluster.dashboard_url(1).unwrap();
    let here = browser(&nobody(&cluster));
    let there = provider.browser();
    let form = here.get(format!("{url}/sign-in")).send().await.unwrap().text().await.unwrap();
    assert!(form.contains(r#"href="/sign-in/provider">Sign in at 127.0.0.1<"#), "{form}");

    let leave = format!("{url}/sign-in/provider?page=%2Fcluster%3Fa%3Db");
    let left = here.get(&leave).send().await.unwrap();
    let ann = provider.expect_visitor(provider.claims("ann", &["admins"]), &location(&left));
    let away = cookies(&left);
    let back = location(&there.get(location(&left)).send().await.unwrap());
    assert!(back.starts_with(&format!("{url}/sign-in/provider/back?code=")), "{back}");

    // A code is rejected with another flow's cookie, and without a cookie.
    let other = cookies(&here.get(&leave).send().await.unwrap());
    for cookies in [other.as_str(), ""] {
        let strayed = here.get(&back).header("cookie", cookies).send().await.unwrap();
        assert_eq!((strayed.status().as_u16(), strayed.headers().get("set-cookie")), (400, None));
    }

    let arrived = here.get(&back).header("cookie", &away).send().await.unwrap();
    let signed_in = cookies(&arrived);
    let refresh = arrived.headers().get("refresh").map(|it| it.to_str().unwrap().to_owned());
    let text = arrived.text().await.unwrap();
    assert_eq!(refresh.as_deref(), Some("0; url=/cluster?a=b"), "{text}");
    assert!(signed_in.contains(&ann), "{signed_in}");
    let page =
        here.get(format!("{url}/cluster")).header("cookie", &signed_in).send().await.unwrap();
    assert_eq!(page.status(), 200);

    // A code is single-use, and the provider's error is shown.
    let again = here.get(&back).header("cookie", &away).send().await.unwrap();
    let (status, text) = (again.status(), again.text().await.unwrap());
    assert!(status == 502 && text.contains("gave no token: invalid_grant"), "{status} {text}");

    // The token of an earlier sign-in is refused.
    let left = here.get(&leave).send().await.unwrap();
    let back = location(&there.get(location(&left)).send().await.unwrap());
    let replayed = here.get(back).header("cookie", cookies(&left)).send().await.unwrap();
    assert_eq!(replayed.status(), 502);
    assert!(replayed.text().await.unwrap().contains("`nonce`"));

    // A user without a role gets an error instead of a redirect loop.
    let left = here.get(&leave).send().await.unwrap();
    provider.expect_visitor(provider.claims("bob", &["strangers"]), &location(&left));
    let back = location(&there.get(location(&left)).send().await.unwrap());
    let refused = here.get(back).header("cookie", cookies(&left)).send().await.unwrap();
    let (status, text) = (refused.status(), refused.text().await.unwrap());
    assert!(status == 401 && text.contains("`bob` is in no group that has a role here"), "{text}");

    // A user with an expired token is sent to renew it, and returns to the same page.
    let mut old = provider.claims("ann", &["admins"]);
    old["exp"] = json!(now() - 60);
    let old = format!("__Host-bessemer-token={}", provider.token(&old));
    let sent = here.get(format!("{url}/events?kind=a")).header("cookie", old).send().await.unwrap();
    assert_eq!(location(&sent), "/sign-in/provider?page=%2Fevents%3Fkind%3Da");
}

fn location(answer: &Response) -> String {
    answer.headers()["location"].to_str().unwrap().to_owned()
}

/// A response's cookies, as the `Cookie` header of the next request.
fn cookies(answer: &Response) -> String {
    let set = answer.headers().get_all("set-cookie").iter().map(|it| it.to_str().unwrap());
    let pairs: Vec<_> = set.filter_map(|it| it.split(';').next()).collect();
    pairs.join("; ")
}

//! Each way of logging in to a real NATS server.

use std::fs;
use std::time::Duration;

use async_nats::ConnectOptions;
use bessemer_testkit::{Cluster, Options, Process, free_port, wait_for};

/// `server` is the server's `authorization` block. In `conductor`, `SECRET` stands for a file with
/// the secret.
async fn assert_publishes(server: &str, conductor: &str, secret: &str, subscriber: ConnectOptions) {
    let home = tempfile::tempdir().unwrap();
    let (address, path) = (format!("127.0.0.1:{}", free_port()), home.path().display());
    let config = format!(
        "listen: {address}\njetstream {{ store_dir: \"{path}\" }}\nauthorization {{ {server} }}\n"
    );
    fs::write(home.path().join("nats.conf"), config).unwrap();
    fs::write(home.path().join("secret"), format!("{secret}\n")).unwrap();
    let arguments = ["-c".to_owned(), format!("{path}/nats.conf")];
    let _server = Process::start("nats", "nats-server".as_ref(), &arguments, home.path()).unwrap();

    let conductor =
        conductor.replace("SECRET", &format!("{path}/secret")).replace("ADDRESS", &address);
    let conductor_config = format!("[nats]\n{conductor}\n");
    let options = Options { conductor_config, ..Options::site() };
    let _cluster = Cluster::start(&options).await.unwrap();
    let client = subscriber.retry_on_initial_connect().connect(&address).await.unwrap();
    let jetstream = async_nats::jetstream::new(client);
    wait_for("an event", Duration::from_secs(60), async || {
        let stream =
            jetstream.get_stream("BESSEMER_EVENTS").await.map_err(|error| error.to_string())?;
        (stream.cached_info().state.messages > 0).then_some(()).ok_or_else(|| "none".to_owned())
    })
    .await
    .unwrap();
    assert!(async_nats::connect(&address).await.is_err(), "the server requires no login");
}

#[tokio::test(flavor = "multi_thread")]
async fn by_user_and_password() {
    for conductor in [
        "url = 'nats://ADDRESS'\nusername = 'ops'\npassword_file = 'SECRET'",
        "url = 'nats://ops:p%40ss@ADDRESS'",
    ] {
        let subscriber = ConnectOptions::with_user_and_password("ops".into(), "p@ss".into());
        assert_publishes("user: ops, password: \"p@ss\"", conductor, "p@ss", subscriber).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn by_token() {
    let conductor = "url = 'nats://ADDRESS'\ntoken_file = 'SECRET'";
    assert_publishes("token: abc", conductor, "abc", ConnectOptions::with_token("abc".into()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_nkey() {
    let key = nkeys::KeyPair::new_user();
    let (server, seed) =
        (format!("users: [{{ nkey: {} }}]", key.public_key()), key.seed().unwrap());
    let conductor = "url = 'nats://ADDRESS'\nnkey_seed_file = 'SECRET'";
    assert_publishes(&server, conductor, &seed, ConnectOptions::with_nkey(seed.clone())).await;
}

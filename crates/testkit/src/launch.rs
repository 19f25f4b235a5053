//! Starts the services of a cluster, each with a configuration of its own.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::cluster::Options;
use crate::nats::NatsServer;
use crate::network::{Host, Network};
use crate::pki::Pki;
use crate::process::{Process, binary, free_port};
use crate::proxy::Proxy;

/// The first key of every configuration.
pub(crate) const METRICS_LISTEN: &str = "metrics_listen = ";

/// The key of a member's Ironic REST address.
pub(crate) const REST_LISTEN: &str = "rest_listen = ";

/// The key of a member's dashboard address.
pub(crate) const DASHBOARD_LISTEN: &str = "dashboard_listen = ";

pub(crate) fn members_toml(api_urls: &[String]) -> String {
    (1..)
        .zip(api_urls)
        .map(|(id, url)| {
            let address = host_and_port(url);
            format!("[[members]]\nid = {id}\naddress = \"{address}\"\n")
        })
        .collect()
}

/// `host:port` of a URL.
pub(crate) fn host_and_port(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

pub(crate) fn start_members(
    home: &Path,
    options: &Options,
    places: Vec<ListenAddress>,
    cache_urls: &[String],
    security: &Security,
) -> anyhow::Result<Vec<Process>> {
    let api_urls: Vec<_> = places.iter().map(|place| security.url(place)).collect();
    let known = options.member_config.clone() + &members_toml(&api_urls);
    let start = |(id, place)| start_member(home, id, place, cache_urls, &known, security);
    (1..).zip(places).map(start).collect()
}

/// A cluster's TLS, token and sealing settings.
#[derive(Debug, Clone)]
pub(crate) struct Security {
    /// The names in a service's certificate beside its own address, such as that of a proxy.
    pub(crate) more_hosts: Vec<String>,
    pub(crate) pki: Option<Pki>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) secret_keys_file: Option<PathBuf>,
    pub(crate) url_key_file: Option<PathBuf>,
}

impl Security {
    pub(crate) const fn scheme(&self) -> &'static str {
        if self.pki.is_some() { "https" } else { "http" }
    }

    pub(crate) fn url(&self, place: &ListenAddress) -> String {
        format!("{}://{}", self.scheme(), place.address())
    }

    /// The configuration line for the sealing keys of members and conductors.
    fn keys(&self) -> String {
        let line = |path: &PathBuf| format!("secret_keys_file = {path:?}\n");
        self.secret_keys_file.as_ref().map(line).unwrap_or_default()
    }

    /// The `[tls]` table of a service, which comes last in its configuration. Without TLS it sets
    /// `insecure`: a test network is isolated, but is not loopback.
    fn table(&self, role: &str, name: &str, place: &ListenAddress) -> anyhow::Result<String> {
        let own = place.host.address().to_string();
        let hosts = self.more_hosts.iter().filter(|it| **it != own).chain([&own]);
        match &self.pki {
            Some(pki) => pki.table_for(role, name, hosts.map(String::as_str)),
            None => Ok("[tls]\ninsecure = true\n".to_owned()),
        }
    }
}

/// A service's host and port.
#[derive(Debug)]
pub(crate) struct ListenAddress {
    host: Host,
    port: u16,
}

impl ListenAddress {
    pub(crate) fn new(network: Network) -> anyhow::Result<Self> {
        Ok(Self { host: network.host()?, port: free_port() })
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from((self.host.address(), self.port))
    }
}

pub(crate) fn start_member(
    home: &Path,
    id: u64,
    place: ListenAddress,
    cache_urls: &[String],
    known: &str,
    security: &Security,
) -> anyhow::Result<Process> {
    let auth = match &security.token_file {
        Some(path) => {
            let dashboard = SocketAddr::from((place.host.address(), free_port()));
            format!("token_file = {path:?}\n{DASHBOARD_LISTEN}\"{dashboard}\"\n")
        }
        None => "rest_auth_strategy = \"noauth\"\n".to_owned(),
    };
    let config = format!(
        "member_id = {id}\n\
         data_dir = \"{data}\"\n\
         listen = \"{listen}\"\n\
         image_caches = {cache_urls:?}\n\
         {REST_LISTEN}\"{rest}\"\n\
         {auth}{keys}{known}{tls}",
        keys = security.keys(),
        tls = security.table("member", &id.to_string(), &place)?,
        listen = place.address(),
        rest = SocketAddr::from((place.host.address(), free_port())),
        data = home.join(format!("api-{id}")).display(),
    );
    start_service(place.host, home, "bessemer-api", &format!("api-{id}"), &config)
}

/// An image cache, behind a proxy.
#[derive(Debug)]
pub struct ImageCache {
    pub process: Process,
    /// The proxy between the agents and the cache.
    pub proxy: Proxy,
}

/// Starts peered caches. Also returns their gRPC addresses.
pub(crate) async fn start_caches(
    home: &Path,
    options: &Options,
    security: &Security,
) -> anyhow::Result<(Vec<ImageCache>, Vec<String>)> {
    let places: Vec<_> = (0..options.caches)
        .map(|_| ListenAddress::new(options.network))
        .collect::<anyhow::Result<_>>()?;
    let urls: Vec<_> = places.iter().map(|place| security.url(place)).collect();
    let mut caches = Vec::new();
    for (number, place) in places.into_iter().enumerate() {
        let http = SocketAddr::from((place.host.address(), free_port()));
        let proxy = Proxy::start(options.network.own_address(), http).await?;
        let (served, port) = if options.proxied {
            (options.network.own_address(), proxy.address().port())
        } else {
            (place.host.address(), http.port())
        };
        let peers: Vec<_> = urls.iter().filter(|url| **url != urls[number]).collect();
        let name = format!("image-cache-{number}");
        let config = format!(
            "data_dir = \"{data}\"\n\
             grpc_listen = \"{grpc}\"\n\
             http_listen = \"{http}\"\n\
             advertised_url = \"{scheme}://{host}:{port}\"\n\
             file_roots = [\"{home}\"]\n\
             peers = {peers:?}\n\
             {url_key}{more}{tls}",
            url_key = security
                .url_key_file
                .iter()
                .map(|it| format!("url_key_files = [{it:?}]\n"))
                .collect::<String>(),
            scheme = security.scheme(),
            tls = security.table("image-cache", &number.to_string(), &place)?,
            data = home.join(&name).display(),
            grpc = place.address(),
            host = agents_reach(options, served),
            home = home.display(),
            more = options.cache_config,
        );
        let process = start_service(place.host, home, "bessemer-image-cache", &name, &config)?;
        caches.push(ImageCache { process, proxy });
    }
    Ok((caches, urls))
}

pub(crate) fn start_conductor(
    home: &Path,
    number: usize,
    options: &Options,
    api_urls: &[String],
    cache_urls: &[String],
    nats: Option<&NatsServer>,
    security: &Security,
) -> anyhow::Result<Process> {
    let place = ListenAddress::new(options.network)?;
    let mut config = format!(
        "id = \"c{number}\"\n\
         api_urls = {api_urls:?}\n\
         image_caches = {cache_urls:?}\n\
         listen = \"{listen}\"\n\
         advertised_address = \"{scheme}://{host}:{port}\"\n\
         {keys}\
         [fake]\n\
         machines_dir = \"{machines}\"\n\
         agent_program = \"{agent}\"\n\
         steps_dir = \"{steps}\"\n\
         [concurrency]\n\
         deploys = {deploys}\n\
         [agent]\n\
         silence_seconds = 8\n",
        scheme = security.scheme(),
        keys = security.keys(),
        listen = place.address(),
        port = place.port,
        host = agents_reach(options, place.host.address()),
        deploys = options.deploys_at_once,
        machines = home.join("machines").display(),
        agent = binary("bessemer-agent").display(),
        steps = home.join("steps.d").display(),
    );
    config.push_str(&options.conductor_config);
    config.extend(
        security.url_key_file.iter().map(|it| format!("[signed_urls]\nkey_file = {it:?}\n")),
    );
    if let Some(nats) = nats {
        config.push_str(&format!("[nats]\nurl = \"{}\"\n", nats.url()));
        if let Some(pki) = &security.pki {
            let own = pki.issue("conductor", &format!("c{number}"), &["--host", "127.0.0.1"])?;
            config.push_str(&format!(
                "ca_file = {:?}\ncertificate_file = {:?}\nkey_file = {:?}\n",
                pki.ca_file(),
                own.certificate_file.unwrap_or_default(),
                own.key_file.unwrap_or_default(),
            ));
        }
    }
    config.push_str(&security.table("conductor", &format!("c{number}"), &place)?);
    let name = format!("conductor-{number}");
    let arguments = configured(&place.host, home, &name, &config)?;
    let program = binary("bessemer-conductor");
    if options.conductor_environment.is_empty() {
        return Process::start_on(place.host, &name, &program, &arguments, home);
    }
    let variables =
        options.conductor_environment.iter().map(|(key, value)| format!("{key}={value}"));
    let program = program.display().to_string();
    let arguments: Vec<_> = variables.chain([program]).chain(arguments).collect();
    Process::start_on(place.host, &name, Path::new("/usr/bin/env"), &arguments, home)
}

/// The host name that agents use for `address`.
fn agents_reach(options: &Options, address: Ipv4Addr) -> String {
    options.agents_reach.clone().unwrap_or_else(|| address.to_string())
}

fn start_service(
    host: Host,
    home: &Path,
    program: &str,
    name: &str,
    config: &str,
) -> anyhow::Result<Process> {
    let arguments = configured(&host, home, name, config)?;
    Process::start_on(host, name, &binary(program), &arguments, home)
}

/// Writes a configuration. Returns the arguments that name it.
fn configured(host: &Host, home: &Path, name: &str, config: &str) -> anyhow::Result<[String; 2]> {
    let path = home.join(format!("{name}.toml"));
    let metrics = SocketAddr::from((host.address(), free_port()));
    std::fs::write(&path, format!("{METRICS_LISTEN}\"{metrics}\"\n{config}"))?;
    Ok(["--config".to_owned(), path.display().to_string()])
}

//! `bessemer serve`: the services of one host in one process.

use bessemer_hardware::fake::AgentRunner;
use bessemer_runtime::{chain, telemetry};
use tokio::task::JoinSet;

use super::{Place, read_config, until_ready};
use crate::failure::{Exit, Failure};
use crate::output::print;

#[derive(Debug, clap::Args)]
pub(crate) struct Serve {
    #[command(flatten)]
    place: Place,
}

fn failed(service: &'static str) -> impl Fn(&(dyn std::error::Error + 'static)) -> Failure {
    move |error| Failure::failed(format!("{service}: {}", chain(error)))
}

/// Without a quorum yet, this host must keep running so that the others can form one.
async fn ready(
    place: &Place,
    api: &bessemer_api::Config,
    conductor: Option<&str>,
) -> Result<(), Failure> {
    loop {
        match until_ready(place, api, conductor).await {
            Err(failure) if failure.exit() != Exit::Refused => eprintln!("{failure}"),
            outcome => return outcome,
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

impl Serve {
    /// Runs until a signal comes or a service ends, which stops the others.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let api: bessemer_api::Config = read_config(&self.place, "api.toml")?;
        let conductor: bessemer_conductor::Config = read_config(&self.place, "conductor.toml")?;
        let cache = read_config(&self.place, "image-cache.toml")?;
        let _telemetry = telemetry::init("bessemer", &api.telemetry)
            .map_err(|error| failed("telemetry")(&error))?;
        let stop = bessemer_runtime::on_signal().map_err(|error| failed("signals")(&error))?;
        let _stop_on_return = stop.clone().drop_guard();
        let mut services = JoinSet::new();

        let cache = bessemer_image_cache::start(cache, stop.clone())
            .await
            .map_err(|error| failed("image cache")(&error))?;
        services
            .spawn(async { cache.finished().await.map_err(|error| failed("image cache")(&error)) });
        let member = bessemer_api::start(api.clone(), stop.clone());
        let (id, agent) = (
            conductor.id.clone(),
            conductor.fake.as_ref().map(|fake| fake.agent_program.clone()).unwrap_or_default(),
        );
        let member = member.await.map_err(|error| failed("member")(&error))?;
        services.spawn(async { member.stopped().await.map_err(|error| failed("member")(&error)) });
        // Before the conductor, whose id would be another host's if the member's is.
        stop.run_until_cancelled(ready(&self.place, &api, None)).await.transpose()?;
        let conductor =
            bessemer_conductor::start(conductor, AgentRunner::Program(agent), stop.clone())
                .await
                .map_err(|error| failed("conductor")(&error))?;
        services.spawn(async {
            conductor.stopped().await;
            Ok(())
        });
        let dnsmasq = self.place.etc().join("dnsmasq.conf");
        if dnsmasq.exists() {
            let mut command = tokio::process::Command::new("/usr/sbin/dnsmasq");
            command
                .args(["--keep-in-foreground", "--pid-file=", "--log-facility=-"])
                .arg(format!("--conf-file={}", dnsmasq.display()));
            let (mut child, stop) = (
                command.kill_on_drop(true).spawn().map_err(|error| failed("dnsmasq")(&error))?,
                stop.clone(),
            );
            services.spawn(async move {
                stop.run_until_cancelled(child.wait()).await.map_or(Ok(()), |_| {
                    Err(Failure::failed("dnsmasq has ended; see its messages above"))
                })
            });
        }

        let announce = async {
            ready(&self.place, &api, Some(&id)).await?;
            print("ready\n").ok();
            std::future::pending().await
        };
        let first = tokio::select! {
            ended = services.join_next() => ended,
            refused = announce => Some(Ok(refused)),
        };
        stop.cancel();
        let rest = services.join_all().await;
        first.and_then(Result::ok).into_iter().chain(rest).collect()
    }
}

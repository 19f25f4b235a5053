//! Closed-loop write clients and their measurements.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tonic::transport::{Channel, Endpoint};

/// Connections that the clients share, as an application would.
const CONNECTIONS: usize = 8;

/// Not counted.
const WARM_UP: Duration = Duration::from_millis(500);

/// The number of the next write.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// The measurements of one case.
#[derive(Debug, Default)]
pub(super) struct Measured {
    elapsed: Duration,
    latencies: Vec<Duration>,
}

impl Measured {
    /// Merges another round of the same case.
    pub(super) fn add(&mut self, round: Self) {
        self.elapsed += round.elapsed;
        self.latencies.extend(round.latencies);
        self.latencies.sort_unstable();
    }

    pub(super) fn per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// Writes per second, and the p50 and p99 latencies in milliseconds.
    pub(super) fn cells(&self) -> [String; 3] {
        let milliseconds = |share| format!("{:.2}", self.quantile(share).as_secs_f64() * 1e3);
        [format!("{:.0}", self.per_second()), milliseconds(0.5), milliseconds(0.99)]
    }

    /// Latency below which `share` of the calls stayed.
    fn quantile(&self, share: f64) -> Duration {
        let place = (self.latencies.len() as f64 * share) as usize;
        self.latencies.get(place).or_else(|| self.latencies.last()).copied().unwrap_or_default()
    }
}

/// Connections to one address.
pub(super) async fn connect(address: &str) -> anyhow::Result<Vec<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
    let connections = (0..CONNECTIONS).map(|_| endpoint.connect());
    Ok(futures::future::try_join_all(connections).await?)
}

/// Runs the clients of a case, each of which calls `write` in a loop with unique numbers. A write
/// that fails ends the run.
pub(super) async fn run<F>(
    clients: usize,
    channels: &[Channel],
    seconds: u64,
    write: impl Fn(Channel, u64) -> F + Clone + Send + 'static,
) -> anyhow::Result<Measured>
where
    F: Future<Output = anyhow::Result<()>> + Send,
{
    let begin = Instant::now() + WARM_UP;
    let end = begin + Duration::from_secs(seconds);
    let running: Vec<_> = (0..clients)
        .map(|client| {
            let channel = channels[client % channels.len()].clone();
            let write = write.clone();
            tokio::spawn(async move {
                let mut latencies = Vec::new();
                loop {
                    let sent = Instant::now();
                    if sent >= end {
                        return anyhow::Ok(latencies);
                    }
                    write(channel.clone(), NEXT.fetch_add(1, Ordering::Relaxed)).await?;
                    if sent >= begin {
                        latencies.push(sent.elapsed());
                    }
                }
            })
        })
        .collect();
    let mut latencies = Vec::new();
    for client in running {
        latencies.extend(client.await??);
    }
    let elapsed = begin.elapsed();
    latencies.sort_unstable();
    Ok(Measured { elapsed, latencies })
}

//! Members that are far apart.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bessemer_ledger::{Config, MemberId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::fixture::{LIMIT, Member, register_conductor};

/// Half of the round trip.
const DELAY: Duration = Duration::from_millis(75);

async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut queue) = tokio::sync::mpsc::channel::<(Instant, Vec<u8>)>(1024);
    tokio::spawn(async move {
        while let Some((due, data)) = queue.recv().await {
            sleep_until(due).await;
            to.write_all(&data).await.ok();
        }
    });
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        sender.send((Instant::now() + DELAY, buffer[..length].to_vec())).await.ok();
    }
}

async fn relay(listener: TcpListener, server: SocketAddr) {
    while let Ok((near, _)) = listener.accept().await {
        let Ok(far) = TcpStream::connect(server).await else { continue };
        let [(near_in, near_out), (far_in, far_out)] = [near, far].map(|stream| {
            stream.set_nodelay(true).unwrap();
            stream.into_split()
        });
        tokio::spawn(async move {
            // The round trips of the TCP and TLS handshakes.
            sleep(DELAY * 4).await;
            tokio::join!(delay(near_in, far_out), delay(far_in, near_out))
        });
    }
}

async fn write_and_read(members: &[Member]) {
    for Member { ledger, .. } in members {
        let works = async {
            while ledger.propose(vec![register_conductor()]).await.is_err()
                || ledger.catch_up().await.is_err()
            {
                sleep(DELAY).await;
            }
        };
        timeout(LIMIT, works).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_150_ms_apart_keep_a_leader_and_replace_a_lost_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut addresses = BTreeMap::new();
    let mut listeners = Vec::new();
    for id in (1..=3).map(MemberId) {
        let own = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let public = TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.insert(id, public.local_addr().unwrap().to_string());
        tokio::spawn(relay(public, own.local_addr().unwrap()));
        listeners.push((id, own));
    }
    let mut members = Vec::new();
    for (id, listener) in listeners {
        let config = Config::new(id, dir.path().join(id.to_string()), addresses.clone());
        members.push(Member::start(config, listener).await);
    }
    write_and_read(&members).await;

    // Idle, so that only heartbeats hold the cluster together. A stalled test host gets more tries.
    let stable = async {
        loop {
            let term = members[0].ledger.status().term;
            sleep(Duration::from_secs(6)).await;
            let statuses = members.iter().map(|it| it.ledger.status());
            if let Some(leader) =
                statuses.map(|it| it.leader.filter(|_| it.term == term)).min().flatten()
            {
                return leader;
            }
        }
    };
    let leader = timeout(LIMIT, stable).await.unwrap();
    members.remove(leader.0 as usize - 1).crash().await;
    write_and_read(&members).await;
}

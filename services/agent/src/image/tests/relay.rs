//! Agents that relay, with the test as their conductor.

use bessemer_proto::message;
use bessemer_proto::v1::{RelayOrder, RelayPeer, RelayStatus};
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::super::plan::ChunkSet;
use super::super::relay::protocol::{Credentials, END, KEEPALIVE, connect};
use super::*;

const IMAGE_MIB: usize = 24;

struct Member {
    disk: NamedTempFile,
    writing: Writing,
    origin: Origin,
    peer: RelayPeer,
}

impl Member {
    /// An agent that listens, and waits for its assignment.
    async fn start(image: &Prepared) -> Self {
        let disk = NamedTempFile::new().unwrap();
        disk.as_file().set_len(image.raw.len() as u64).unwrap();
        let origin = image.serve().await;
        let order = message!(RelayOrder { listen_address: "127.0.0.1".to_owned() });
        let task = WriteImageTask { relay: Some(order), ..image.task(&[&origin]) };
        let writing = begin(disk.path(), task, false);
        let mut status = writing.relay.status.subscribe();
        let status = status.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        let peer = message!(RelayPeer {
            address: format!("127.0.0.1:{}", status.port),
            certificate: status.certificate,
            token: status.token,
        });
        Self { disk, writing, origin, peer }
    }

    fn follow(&self, parent: Option<&RelayPeer>) {
        let order = message!(RelayOrder { is_assigned: true, parent: parent.cloned() });
        self.writing.relay.order.send_replace(Some(order));
    }

    async fn finish(self, image: &Prepared) -> RelayStatus {
        self.writing.work.await.unwrap().unwrap();
        let disk = std::fs::read(self.disk.path()).unwrap();
        assert!(disk == image.raw, "the disk differs from the image");
        self.writing.relay.status.borrow().clone().unwrap()
    }
}

/// A parent that sends `bytes`, then `repeated` every 200 ms.
async fn scripted_parent(bytes: Vec<u8>, repeated: Option<Vec<u8>>) -> RelayPeer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let Credentials { acceptor, certificate, token } = Credentials::generate().unwrap();
    tokio::spawn(async move {
        let mut stream = acceptor.accept(listener.accept().await?.0).await?;
        stream.read_exact(&mut [0; 32 + 8]).await?;
        stream.write_all(&bytes).await?;
        stream.flush().await?;
        while let Some(repeated) = &repeated {
            sleep(Duration::from_millis(200)).await;
            stream.write_all(repeated).await?;
            stream.flush().await?;
        }
        stream.shutdown().await
    });
    message!(RelayPeer { address, certificate, token: token.to_vec() })
}

fn record(image: &Prepared, index: u64) -> Vec<u8> {
    let chunk = image.manifest.chunk(ChunkIndex(index)).unwrap();
    let frame = &image.pack[chunk.frame_offset_bytes as usize..][..chunk.frame_bytes];
    [&index.to_le_bytes(), frame].concat()
}

#[tokio::test]
async fn chain_reads_the_image_from_the_cache_once() {
    let image = Prepared::of(partitioned_image(IMAGE_MIB));
    let members = futures::future::join_all((0..3).map(|_| Member::start(&image))).await;
    members[2].follow(Some(&members[1].peer));
    members[1].follow(Some(&members[0].peer));
    // The head cannot finish before its child has connected.
    members[0].origin.add_faults(vec![Fault::Status(503, ""); 4]);
    members[0].follow(None);
    for (position, member) in members.into_iter().enumerate() {
        let origin = member.origin.clone();
        let status = member.finish(&image).await;
        let requests = origin.served().iter().filter(|it| it.path == "/pack").count();
        assert_eq!((status.remaining_bytes, status.dropped.len()), (0, 0));
        if position > 0 {
            // Each agent reads the first chunk itself, before it touches the disk.
            assert_eq!((status.relayed_bytes, requests), (status.received_bytes, 1));
        }
    }
}

#[tokio::test]
async fn faulty_parent_is_dropped_and_the_disk_is_right() {
    let image = Prepared::of(partitioned_image(IMAGE_MIB));
    let good = record(&image, 4);
    let mut flipped = record(&image, 7);
    flipped[500_000] ^= 1;
    let swapped = [&7_u64.to_le_bytes(), &record(&image, 10)[8..]].concat();
    let cases = [
        (flipped, None, "damaged chunk"),
        (swapped, None, "damaged chunk"),
        (good.clone(), None, "chunk 4, which was not requested"),
        (record(&image, 2), None, "chunk 2, which was not requested"),
        (9999_u64.to_le_bytes().to_vec(), None, "chunk 9999, which was not requested"),
        (record(&image, 7)[..1000].to_vec(), None, "connection failed"),
        (Vec::new(), Some(Vec::new()), "silent for 3 s"),
        (Vec::new(), Some(KEEPALIVE.to_le_bytes().to_vec()), "no chunk for 30 s"),
        (7_u64.to_le_bytes().to_vec(), Some(vec![0]), "no chunk for 30 s"),
    ];
    let runs = cases.into_iter().map(async |(bytes, repeated, reason)| {
        let parent = scripted_parent([good.as_slice(), &bytes].concat(), repeated).await;
        let member = Member::start(&image).await;
        member.follow(Some(&parent));
        let status = member.finish(&image).await;
        let [dropped] = &status.dropped[..] else { panic!("{reason}: {:?}", status.dropped) };
        assert!(dropped.reason.contains(reason), "{reason}: {dropped:?}");
        assert_eq!(status.relayed_bytes, good.len() as u64 - 8, "{reason}");
    });
    futures::future::join_all(runs).await;
}

#[tokio::test]
async fn late_member_follows_to_the_end_and_passes_the_rest_on() {
    let image = Prepared::of(partitioned_image(IMAGE_MIB));
    let end = [record(&image, 19), record(&image, 22), END.to_le_bytes().to_vec()].concat();
    let early = scripted_parent(end, None).await;
    let (late, later) = tokio::join!(Member::start(&image), Member::start(&image));
    later.follow(Some(&late.peer));
    late.origin.add_faults(vec![Fault::Status(503, ""); 4]);
    late.follow(Some(&early));
    let (late, later) = (late.finish(&image).await, later.finish(&image).await);
    assert_eq!(late.relayed_bytes / MIB as u64, 2);
    assert_eq!(later.relayed_bytes, later.received_bytes);
    assert_eq!(late.dropped, []);
}

#[tokio::test]
async fn parent_serves_only_its_token_and_a_child_only_its_certificate() {
    let image = Prepared::of(partitioned_image(IMAGE_MIB));
    let parent = Member::start(&image).await;
    parent.follow(Some(&scripted_parent(record(&image, 4), Some(Vec::new())).await));
    let RelayPeer { address, certificate, token, .. } = &parent.peer;
    let first_record = async |token: &[u8]| {
        let mut stream = connect(address, certificate).await.unwrap();
        stream.write_all(&[token, &ChunkSet::new(IMAGE_MIB as u64).encode()].concat()).await?;
        stream.read_u64_le().await
    };
    first_record(token).await.unwrap();
    first_record(&[0; 32]).await.unwrap_err();
    let other = Credentials::generate().unwrap().certificate;
    let error = connect(address, &other).await.unwrap_err();
    assert!(error.to_string().contains("invalid peer certificate"), "{error}");

    parent.writing.relay.order.send_replace(None);
    let status = parent.finish(&image).await;
    assert_eq!(status.dropped, [], "it stayed with its parent after the relay was turned off");
}

#[tokio::test]
async fn member_without_instructions_reads_from_the_cache() {
    let image = Prepared::of(partitioned_image(IMAGE_MIB));
    let member = Member::start(&image).await;
    let damaged = image.manifest.chunk(ChunkIndex(7)).unwrap().frame_offset_bytes as usize + 99;
    member.origin.damage("/pack", damaged, 2);
    assert_eq!(member.finish(&image).await.relayed_bytes, 0);
}

#[tokio::test]
async fn damaged_frames_and_changing_sources_lose_no_chunk() {
    let image = Prepared::of(partitioned_image(IMAGE_MIB));
    let member = Member::start(&image).await;
    for chunk in image.manifest.chunks().filter(|it| it.index.0 > 0 && !it.is_zero) {
        member.origin.damage("/pack", chunk.frame_offset_bytes as usize + 20, 3);
    }
    while !member.writing.work.is_finished() {
        member.follow(Some(&scripted_parent(END.to_le_bytes().to_vec(), None).await));
        sleep(Duration::from_millis(15)).await;
        if member.origin.served().len() > 40 {
            break;
        }
    }
    member.finish(&image).await;
}

//! A member with a full disk stops with an error, the others continue, and it rejoins once space is
//! free.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bessemer_proto::v1::{GetNodeRequest, NodeSpec, UpdateNodeRequest};
use bessemer_testkit::{Cluster, Options, prost_struct, wait_for};
use prost_types::FieldMask;
use uuid::Uuid;

/// How long a member may take to notice, and to catch up afterwards.
const LIMIT: Duration = Duration::from_secs(120);

/// One write adds 32 KiB to every member's log, or half of that after compression.
const UUIDS_IN_WRITE: usize = 900;

#[tokio::test(flavor = "multi_thread")]
async fn member_stops_on_full_disk_and_recovers() {
    let options = Options { members: 3, ..Options::site() };
    let mut cluster = Cluster::start(&options).await.unwrap();
    cluster.enrol("steady", 1 << 20).await.unwrap();
    let place = (cluster.leader().await.unwrap() + 1) % cluster.members.len();
    let id = place as u64 + 1;
    let directory = cluster.member_directory(id);

    cluster.members[place].stop().unwrap();
    let disk = SmallDisk::under(&directory);
    cluster.members[place].restart().unwrap();
    seen_by(&cluster, id).await;
    disk.fill();

    let mut member = cluster.members.remove(place);
    let status = {
        let ended = member.ended(LIMIT);
        tokio::pin!(ended);
        loop {
            tokio::select! {
                status = &mut ended => break status.unwrap(),
                () = write(&cluster) => {}
            }
        }
    };
    assert!(!status.success(), "a member that cannot go on has failed");
    let said = member.log();
    assert!(said.contains("No space left on device"), "{said}");
    assert!(said.contains(&*directory.to_string_lossy()), "names the directory: {said}");
    // The other members are unaffected.
    write(&cluster).await;

    disk.make_room();
    member.restart().unwrap();
    cluster.members.insert(place, member);
    seen_by(&cluster, id).await;
    let verified = cluster.bessemer(&[id], &["event", "verify"]).unwrap();
    assert!(verified.status.success(), "{verified:?}");
}

/// Writes a large value.
async fn write(cluster: &Cluster) {
    let large: String = (0..UUIDS_IN_WRITE).map(|_| Uuid::new_v4().to_string()).collect();
    let extra = prost_struct([("large", large.as_str())]);
    let request = UpdateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: "steady".to_owned(),
        spec: Some(NodeSpec { extra: Some(extra), ..NodeSpec::default() }),
        update_mask: Some(FieldMask { paths: vec!["spec.extra".to_owned()] }),
        ..UpdateNodeRequest::default()
    };
    cluster.client.update_node(request).await.unwrap();
}

/// Waits until a member has everything that was acknowledged.
async fn seen_by(cluster: &Cluster, id: u64) {
    let newest = cluster.node("steady").await.unwrap().version;
    let client = cluster.client_of(&[id]).unwrap();
    wait_for("member that has caught up", LIMIT, async || {
        let request = GetNodeRequest { node: "steady".to_owned(), ..GetNodeRequest::default() };
        let node = client.get_node(request).await.map_err(|error| error.to_string())?;
        if node.version >= newest { Ok(()) } else { Err(format!("version {}", node.version)) }
    })
    .await
    .unwrap();
}

/// A small file system mounted on a directory. Requires root.
struct SmallDisk {
    directory: PathBuf,
}

impl SmallDisk {
    /// Mounts the file system, keeping the directory's contents.
    fn under(directory: &Path) -> Self {
        let before = directory.with_extension("before");
        fs::rename(directory, &before).unwrap();
        fs::create_dir(directory).unwrap();
        run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=128m", "tmpfs"]).arg(directory));
        run(Command::new("cp").arg("-a").arg(before.join(".")).arg(directory));
        fs::remove_dir_all(before).unwrap();
        Self { directory: directory.to_owned() }
    }

    fn ballast(&self) -> PathBuf {
        self.directory.join("ballast")
    }

    fn fill(&self) {
        let mut ballast = File::create(self.ballast()).unwrap();
        let full = loop {
            if let Err(error) = ballast.write_all(&[1; 64 << 10]) {
                break error;
            }
        };
        assert_eq!(full.kind(), ErrorKind::StorageFull);
    }

    fn make_room(&self) {
        fs::remove_file(self.ballast()).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: the member may still use it.
        run(Command::new("umount").arg("--lazy").arg(&self.directory));
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

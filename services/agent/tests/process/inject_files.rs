//! File injection into a file system with hostile symlinks.

use std::fs::File;
use std::os::unix::fs::{FileExt, symlink};
use std::path::PathBuf;
use std::process::Command;

use bessemer_proto::v1::TaskFailed;
use bessemer_proto::v1::task_update::Update;
use ext4_view::Ext4;
use serde_json::json;

use crate::conductor::{Api, Conductor};
use crate::plugins::{asked, result_of};
use crate::{MIB, Machine};

/// The one partition: all of the disk but for its first and last MiB.
const PARTITION_MIB: usize = 62;
const PARTITION: [u8; 16] = [0x80, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 0xf0, 1, 0];

impl Machine {
    /// A machine whose file system links `/conf` to `/etc`, and `/out` to a directory on the host.
    /// Also returns the partition, which must stay open.
    fn with_system() -> (Self, File) {
        let machine = Self::new((PARTITION_MIB + 2) * MIB);
        let (tree, outside) = (machine.file("tree"), machine.file("outside"));
        std::fs::create_dir_all(tree.join("etc")).unwrap();
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(tree.join("etc/hostname"), "a name that is longer").unwrap();
        std::fs::write(tree.join("etc/machine-id"), "the image's").unwrap();
        symlink("/etc", tree.join("conf")).unwrap();
        symlink(outside, tree.join("out")).unwrap();

        let image = machine.file("root.ext4");
        File::create(&image).unwrap().set_len((PARTITION_MIB * MIB) as u64).unwrap();
        let mut command = Command::new("mke2fs");
        command.args(["-q", "-F", "-t", "ext4", "-d"]).args([&tree, &image]);
        assert!(command.status().unwrap().success());
        let disk = File::options().write(true).open(machine.disk()).unwrap();
        disk.write_all_at(&PARTITION, 446).unwrap();
        disk.write_all_at(&[0x55, 0xaa], 510).unwrap();
        disk.write_all_at(&std::fs::read(image).unwrap(), MIB as u64).unwrap();
        disk.sync_all().unwrap();
        // Not every kernel parses partition tables. An explicitly added partition is kept while it
        // is in use.
        assert!(Command::new("partprobe").arg(machine.disk()).status().unwrap().success());
        let partition = File::open(machine.partition()).unwrap();
        (machine, partition)
    }

    fn partition(&self) -> PathBuf {
        format!("{}p1", self.disk().display()).into()
    }

    fn system(&self) -> Ext4 {
        Ext4::load_from_path(self.partition()).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn injects_files_into_target_system() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/motd", listener.local_addr().unwrap());
    let server = axum::Router::new().fallback(|| async { "from afar" });
    tokio::spawn(async move { axum::serve(listener, server).await.unwrap() });
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let (mut machine, _partition) = Machine::with_system();
    machine.start(&api);
    conductor.session(1).await;

    // Use a unique name, in case the file escapes to the host's /etc.
    let linked = format!("bessemer-test-{}", std::process::id());
    let files = [
        json!({"path": "/etc/hostname", "content": "bjE=", "mode": 0o4750, "owner": 7, "group": 8}),
        json!({"path": "/etc/machine-id", "deleted": true}),
        json!({"path": "/etc/never", "deleted": true}),
        json!({"path": "/etc/new/deep/motd", "content": url, "dirmode": 0o700}),
        json!({"path": format!("/conf/{linked}"), "partition": 1, "content": "bGlua2Vk"}),
    ];
    let input = json!({"args": {"files": files}}).to_string();
    conductor.send(asked("inject_files", "plan/2", &input)).await;
    let end = conductor.end("plan/2").await;
    let counts = json!({"files": {machine.partition().display().to_string(): 5}});
    assert_eq!(result_of(&end), counts.to_string());

    let system = machine.system();
    assert_eq!(system.read_to_string("/etc/hostname").unwrap(), "n1");
    let hostname = system.metadata("/etc/hostname").unwrap();
    assert_eq!((hostname.mode() & 0o7777, hostname.uid(), hostname.gid()), (0o4750, 7, 8));
    assert!(!system.exists("/etc/machine-id").unwrap());
    assert_eq!(system.read_to_string("/etc/new/deep/motd").unwrap(), "from afar");
    let modes = ["/etc/new", "/etc/new/deep"].map(|it| system.metadata(it).unwrap().mode() & 0o777);
    assert_eq!(modes, [0o755, 0o700]);
    assert_eq!(system.read_to_string(&*format!("/etc/{linked}")).unwrap(), "linked");
    assert!(!std::path::Path::new("/etc").join(linked).exists(), "it is in the host's /etc");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn symlinks_cannot_escape_file_system() {
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let (mut machine, _partition) = Machine::with_system();
    machine.start(&api);
    conductor.session(1).await;
    let cases = [
        (json!({"path": "/out/x", "partition": 1, "content": ""}), "FILE_NOT_WRITTEN", "/out/x"),
        (json!({"path": "/out/x", "content": ""}), "NO_PARTITION", "with a directory /out"),
        (json!({"path": "/etc/x", "partition": 2, "content": ""}), "NO_PARTITION", "partitions: 1"),
    ];
    for (place, (file, reason, said)) in cases.into_iter().enumerate() {
        let (task_id, input) = (format!("plan/{place}"), json!({"args": {"files": [file]}}));
        conductor.send(asked("inject_files", &task_id, &input.to_string())).await;
        let end = conductor.end(&task_id).await;
        let Update::Failed(TaskFailed { reason: found, message }) = &end else {
            panic!("{file} was written: {end:?}")
        };
        assert_eq!(found, reason);
        assert!(message.contains(said), "{message}");
    }
    assert_eq!(std::fs::read_dir(machine.file("outside")).unwrap().count(), 0);
}

//! Prepared images.

use bessemer_image::partition::Gpt;
use uuid::Uuid;

use super::*;

/// Allowance for the manifest and the frames of short zero runs.
const OVERHEAD_BYTES: u64 = 16 * 1024;

/// Spares the first request, which fetches the chunk that is checked before any write.
const NO_FAULT: Fault = Fault::ShortBy(0);

/// Data that the server may have buffered but not sent when it cuts a connection.
const UNSENT_BYTES: usize = MIB / 2;

fn data_bytes(image: &Prepared) -> u64 {
    let data = image.manifest.chunks().filter(|chunk| !chunk.is_zero);
    data.map(|chunk| chunk.frame_bytes as u64).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_image_without_downloading_zeros() {
    let image = Prepared::of(partitioned_image(40));
    let origin = image.serve().await;
    let disk = used_disk(40);

    let report = write_to(disk.path(), image.task(&[&origin])).await.unwrap();

    assert_holds(disk.path(), &image.raw);
    run("sgdisk", &["--verify"], disk.path());
    assert_eq!(report.image_bytes, 40 * MIB as u64);
    assert_eq!((report.refused_chunks, report.resumed_bytes), (0, 0));
    assert!(report.wire_bytes <= data_bytes(&image) + OVERHEAD_BYTES, "{}", report.wire_bytes);
    assert!(report.agent_peak_rss_bytes > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_image_of_any_length() {
    for length in [1, 511, 4096, MIB, MIB + 1, 2 * MIB, 3 * MIB + 777] {
        let image = Prepared::of(noise(7, length));
        let origin = image.serve().await;
        let disk = used_disk(5);
        write_to(disk.path(), image.task(&[&origin])).await.unwrap();
        assert_holds(disk.path(), &image.raw);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moves_backup_gpt_to_end_of_larger_disk() {
    let image = Prepared::of(partitioned_image(20));
    let origin = image.serve().await;
    let disk = used_disk(50);

    write_to(disk.path(), image.task(&[&origin])).await.unwrap();

    let verdict = run("sgdisk", &["--verify"], disk.path());
    assert!(verdict.contains("No problems found"), "{verdict}");
    let dump = run("sfdisk", &["--dump"], disk.path());
    assert!(dump.contains("name=\"root\""), "{dump}");
    let content = std::fs::read(disk.path()).unwrap();
    // The disk matches the image outside the two tables.
    assert!(content[34 * 512..19 * MIB] == image.raw[34 * 512..19 * MIB]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_oversized_image_before_writing() {
    let image = Prepared::of(partitioned_image(20));
    let origin = image.serve().await;
    let disk = used_disk(19);
    let before = std::fs::read(disk.path()).unwrap();

    let error = write_to(disk.path(), image.task(&[&origin])).await.unwrap_err();

    assert_eq!(error.reason(), "IMAGE_LARGER_THAN_DISK");
    let (image_bytes, disk_bytes) = ((20 * MIB).to_string(), (19 * MIB).to_string());
    let message = error.to_string();
    assert!(message.contains(&image_bytes) && message.contains(&disk_bytes), "{message}");
    assert!(before == std::fs::read(disk.path()).unwrap(), "the disk was touched");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_connections_cost_a_chunk_each_and_never_leave_a_table() {
    let image = Prepared::of(partitioned_image(60));
    // 8 times 13 cuts.
    for seed in 0..8 {
        let origin = image.serve().await;
        let disk = used_disk(60);
        let path = disk.path().to_owned();
        let first = std::sync::atomic::AtomicBool::new(true);
        origin.watch(move || {
            let is_first = first.swap(false, std::sync::atomic::Ordering::Relaxed);
            assert_eq!(has_table(&path), is_first, "a table before the end");
        });
        let places: Vec<usize> = noise(seed, 8 * 13)
            .chunks(8)
            .map(|place| u64::from_le_bytes(place.try_into().unwrap()) as usize % (2 * MIB))
            .collect();
        // At most one of the 20 chunks with data arrives before each cut. A short response leaves
        // too little to cut.
        let (last, cuts) = places.split_last().unwrap();
        origin.add_faults([NO_FAULT]);
        origin.add_faults(cuts.iter().copied().map(Fault::CutAfter));
        origin.add_faults([Fault::ShortBy(last + 1)]);

        let report = write_to(disk.path(), image.task(&[&origin])).await.unwrap();

        assert_holds(disk.path(), &image.raw);
        run("sgdisk", &["--verify"], disk.path());
        let repeated = places.len() * (CHUNK_BYTES + UNSENT_BYTES);
        assert!(report.wire_bytes <= data_bytes(&image) + repeated as u64 + OVERHEAD_BYTES);
        let served = origin.served();
        let requests: Vec<_> = served.iter().filter(|served| served.path == "/pack").collect();
        assert_eq!(requests.len(), 1 + places.len() + 1, "not every fault was met: {requests:?}");
        for [cut, next] in requests.array_windows() {
            let goes_on = next.range.start + CHUNK_BYTES + UNSENT_BYTES >= cut.range.end;
            assert!(goes_on, "{next:?} after {cut:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refetches_corrupt_chunk() {
    let image = Prepared::of(partitioned_image(30));
    let origin = image.serve().await;
    for (index, times) in [(1, 1), (4, 1), (10, 3)] {
        let chunk = image.manifest.chunk(ChunkIndex(index)).unwrap();
        let middle = chunk.frame_offset_bytes as usize + chunk.frame_bytes / 2;
        origin.damage("/pack", middle, times);
    }
    let disk = used_disk(30);

    let report = write_to(disk.path(), image.task(&[&origin])).await.unwrap();

    assert_holds(disk.path(), &image.raw);
    assert_eq!(report.refused_chunks, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fails_on_persistently_corrupt_chunk_without_writing_it() {
    let image = Prepared::of(partitioned_image(30));
    let origin = image.serve().await;
    let chunk = image.manifest.chunk(ChunkIndex(4)).unwrap();
    origin.damage("/pack", chunk.frame_offset_bytes as usize + 9, u32::MAX);
    let disk = used_disk(30);
    let before = std::fs::read(disk.path()).unwrap();

    let error = write_to(disk.path(), image.task(&[&origin])).await.unwrap_err();

    assert_eq!(error.reason(), "CHUNK_REFUSED");
    let message = error.to_string();
    assert!(message.contains("chunk 4") && message.contains(&origin.url), "{message}");
    let after = std::fs::read(disk.path()).unwrap();
    assert!(after[4 * MIB..5 * MIB] == before[4 * MIB..5 * MIB], "an unverified chunk was written");
    assert!(!has_table(disk.path()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fails_over_to_another_source() {
    let image = Prepared::of(partitioned_image(30));
    let (bad, good) = (image.serve().await, image.serve().await);
    let chunk = image.manifest.chunk(ChunkIndex(4)).unwrap();
    bad.damage("/pack", chunk.frame_offset_bytes as usize + 9, u32::MAX);
    let disk = used_disk(30);
    write_to(disk.path(), image.task(&[&bad, &good])).await.unwrap();
    assert_holds(disk.path(), &image.raw);

    // One server is unreachable, and one reports a permanent error.
    let given_up = image.serve().await;
    let verdict = r#"{"reason":"PACK_LOST","message":"no source"}"#;
    given_up.add_faults(std::iter::repeat_n(Fault::Status(410, verdict), 2));
    let mut gone = given_up.clone();
    gone.url = "http://127.0.0.1:1".to_owned();
    let disk = used_disk(30);
    write_to(disk.path(), image.task(&[&given_up, &gone, &good])).await.unwrap();
    assert_holds(disk.path(), &image.raw);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_for_repair_and_fails_on_permanent_corruption() {
    let image = Prepared::of(partitioned_image(30));
    let origin = image.serve().await;
    let transient = [Fault::Status(503, ""), Fault::CutAfter(100), Fault::Status(502, "proxy")];
    origin.add_faults(std::iter::once(NO_FAULT).chain(transient));
    let disk = used_disk(30);
    write_to(disk.path(), image.task(&[&origin])).await.unwrap();
    assert_holds(disk.path(), &image.raw);

    let verdict = r#"{"reason":"SOURCE_CHANGED","message":"the source is another one now"}"#;
    origin.add_faults([NO_FAULT, Fault::CutAfter(0), Fault::Status(502, verdict)]);
    let error = write_to(disk.path(), image.task(&[&origin])).await.unwrap_err();
    assert_eq!(error.reason(), "SOURCE_CORRUPT");
    assert!(error.to_string().contains("another one now"), "{error}");
    assert!(!has_table(disk.path()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_manifest_of_other_image() {
    let (image, other) = (Prepared::of(partitioned_image(20)), Prepared::of(noise(3, 20 * MIB)));
    let origin = other.serve().await;
    let disk = used_disk(20);
    let error = write_to(disk.path(), image.task(&[&origin])).await.unwrap_err();
    assert_eq!(error.reason(), "SOURCE_CORRUPT");
    assert!(has_table(disk.path()), "the disk was touched");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_write_leaves_no_table_and_resumes() {
    let image = Prepared::of(partitioned_image(120));
    let origin = image.serve().await;
    let disk = used_disk(120);
    // A connection dies half way; then nothing answers until the write is stopped.
    let half = image.pack.len() / 2;
    origin.add_faults([NO_FAULT, Fault::CutAfter(half)]);
    origin.add_faults(std::iter::repeat_n(Fault::Status(503, ""), 1000));
    let writing = begin(disk.path(), image.task(&[&origin]), false);
    // The 80 MiB of zeros may all finish before any data.
    let reached = async {
        while writing.meter.done_bytes() < 88 * MIB as u64 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, reached).await.expect("half of it is never written");
    writing.stop.cancel();
    let error = writing.work.await.unwrap().unwrap_err();
    assert_eq!(error.reason(), "CANCELLED");
    assert!(!has_table(disk.path()));
    // Corrupt a chunk that was already written.
    let mut content = std::fs::read(disk.path()).unwrap();
    content[4 * MIB + 5] ^= 1;
    std::fs::write(disk.path(), content).unwrap();

    let again = image.serve().await;
    let report = begin(disk.path(), image.task(&[&again]), true).work.await.unwrap().unwrap();

    assert_holds(disk.path(), &image.raw);
    run("sgdisk", &["--verify"], disk.path());
    assert!(report.resumed_bytes >= 5 * MIB as u64, "{report:?}");
    assert!(report.wire_bytes + report.resumed_bytes / 2 < data_bytes(&image), "{report:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_invalid_tasks() {
    let image = Prepared::of(noise(3, MIB));
    let origin = image.serve().await;
    let disk = used_disk(5);
    let with = |change: &dyn Fn(&mut PackSource)| {
        let mut task = image.task(&[&origin]);
        if let Some(Source::Pack(pack)) = &mut task.source {
            change(pack);
        }
        task
    };
    let cases: [(WriteImageTask, &str); 5] = [
        (WriteImageTask::default(), "source"),
        (with(&|pack| pack.manifest_digest.truncate(31)), "31"),
        (with(&|pack| pack.urls.clear()), "urls"),
        (with(&|pack| pack.urls = vec!["not a url".to_owned()]), "not a url"),
        (with(&|pack| pack.raw_size_bytes = 0), "image size"),
    ];
    for (task, named) in cases {
        let error = write_to(disk.path(), task).await.unwrap_err();
        assert_eq!(error.reason(), "INVALID_TASK");
        assert!(error.to_string().contains(named), "{error}");
    }
}

/// Covers both a new version of an image and the same image again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skips_chunks_already_on_disk() {
    let before = Prepared::of(noise(5, 150 * MIB));
    let mut raw = before.raw.clone();
    for changed in [20 * MIB, 21 * MIB, 99 * MIB + 4096] {
        raw[changed..changed + 5000].copy_from_slice(&noise(6, 5000));
    }
    let after = Prepared::of(raw);
    let disk = used_disk(150);
    // Both ends and the changed chunks are rewritten.
    let anew_bytes = 5 * MIB as u64;
    for (image, most_bytes) in [
        (&before, u64::MAX),
        (&after, anew_bytes + OVERHEAD_BYTES + MIB as u64),
        (&after, anew_bytes),
    ] {
        let origin = image.serve().await;
        let report = write_to(disk.path(), image.task(&[&origin])).await.unwrap();
        assert_holds(disk.path(), &image.raw);
        assert!(report.wire_bytes <= most_bytes, "{report:?}");
        assert!(most_bytes == u64::MAX || report.resumed_bytes >= 144 * MIB as u64, "{report:?}");
    }
}

/// Files have grown in the new version, which shifts all later data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reuses_moved_blocks() {
    let before = Prepared::of(noise(5, 100 * MIB));
    let mut grown = before.raw.clone();
    for place in [70 * MIB + 8192, 20 * MIB] {
        grown.splice(place..place, noise(place as u64, 3 * 4096));
    }
    // Also shift in the other direction.
    grown.drain(40 * MIB..40 * MIB + 5 * 4096);
    grown.truncate(100 * MIB);
    let grown_bytes = grown.len();
    // Swapped halves create dependency cycles.
    let mut swapped = before.raw.clone();
    swapped.rotate_left(50 * MIB);
    for (after, most_bytes) in [(grown, 8 * MIB), (swapped, 60 * MIB)] {
        let disk = used_disk(100);
        let origin = before.serve_all().await;
        write_to(disk.path(), before.task(&[&origin])).await.unwrap();

        let image = Prepared::of(after);
        let origin = image.serve_all().await;
        // A corrupt block causes its whole chunk to be fetched.
        origin.damage("/raw", 20 * MIB + 100, 1);
        let report = write_to(disk.path(), image.task(&[&origin])).await.unwrap();

        assert_holds(disk.path(), &image.raw);
        assert!(report.wire_bytes <= most_bytes as u64, "{report:?}");
        assert!(report.resumed_bytes + report.wire_bytes >= grown_bytes as u64, "{report:?}");
    }
}

/// Half of the disk was overwritten, so the matching chunks follow a long run of mismatches.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_matching_chunks_after_long_mismatch() {
    let image = Prepared::of(noise(5, 200 * MIB));
    let disk = used_disk(200);
    let mut content = std::fs::read(disk.path()).unwrap();
    content[120 * MIB..].copy_from_slice(&image.raw[120 * MIB..]);
    std::fs::write(disk.path(), content).unwrap();
    let origin = image.serve().await;
    let report = write_to(disk.path(), image.task(&[&origin])).await.unwrap();
    assert_holds(disk.path(), &image.raw);
    assert!(report.resumed_bytes >= 78 * MIB as u64, "{report:?}");
}

/// Writes an image to a disk that was opened by the test.
async fn write_to_open(
    disk: OpenDisk,
    image: &Prepared,
    origin: &Origin,
) -> Result<WriteReport, TaskError> {
    bessemer_runtime::install_tls_provider();
    let target = Arc::new(super::super::Target::whole(disk));
    let Some(Source::Pack(pack)) = image.task(&[origin]).source else { panic!() };
    let (meter, stop) = (Arc::new(Meter::default()), CancellationToken::new());
    let client =
        super::super::HttpClient::new(&bessemer_runtime::tls::Transport::plain(), &meter).unwrap();
    let (_unchanged, urls) = watch::channel(pack.urls.clone());
    let locations = Locations { urls, relay: RelayLink::new(None) };
    super::super::write_pack(&target, &pack, false, locations, &client, &meter, &stop).await
}

/// An empty GPT, laid out for sectors of 4096 bytes.
fn image_for_large_sectors() -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(4 * MIB as u64).unwrap();
    let disk = OpenDisk::open(file.path()).unwrap().with_sectors_of(4096);
    crate::partition::write_gpt(&Gpt::new(disk.geometry(), Uuid::new_v4()), &disk).unwrap();
    std::fs::read(file.path()).unwrap()
}

/// The partition table would be at the wrong offset for this disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_wrong_sector_size_before_writing() {
    for (raw, image_sectors, disk_sectors) in
        [(partitioned_image(4), 512, 4096), (image_for_large_sectors(), 4096, 512)]
    {
        let image = Prepared::of(raw);
        let origin = image.serve().await;
        // A corrupt response must not affect the check.
        origin.damage("/pack", 100, 1);
        let disk = used_disk(5);
        let before = std::fs::read(disk.path()).unwrap();
        let open = OpenDisk::open(disk.path()).unwrap().with_sectors_of(disk_sectors);
        let error = write_to_open(open, &image, &origin).await.unwrap_err();
        assert_eq!(error.reason(), "IMAGE_SECTOR_SIZE");
        let said = error.to_string();
        assert!(said.contains(&format!("sectors of {image_sectors} bytes")), "{said}");
        assert!(said.contains(&format!("have {disk_sectors}")), "{said}");
        assert!(std::fs::read(disk.path()).unwrap() == before);
    }
}

/// Writing repairs unreadable sectors.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_to_unreadable_disk() {
    let image = Prepared::of(noise(5, 30 * MIB));
    let origin = image.serve_all().await;
    let disk = used_disk(30);
    let open = OpenDisk::open(disk.path()).unwrap();
    // Past the end of a file, reads fail and writes succeed.
    disk.as_file().set_len(0).unwrap();

    write_to_open(open, &image, &origin).await.unwrap();

    assert_holds(disk.path(), &image.raw);
}

/// The only cache that the agent knows dies in the middle; the conductor announces another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resumes_at_newly_announced_server() {
    let image = Prepared::of(partitioned_image(60));
    let (first, second) = (image.serve().await, image.serve().await);
    let dead = std::iter::repeat_n(Fault::Status(503, "dead"), 100_000);
    first.add_faults([NO_FAULT, Fault::CutAfter(5 * MIB)].into_iter().chain(dead));
    let (asked, mut asking) = watch::channel(0);
    first.watch(move || asked.send_modify(|times| *times += 1));
    let disk = used_disk(60);

    let writing = begin(disk.path(), image.task(&[&first]), false);
    asking.wait_for(|times| *times >= 4).await.unwrap();
    writing.urls.send_replace(vec![second.url.clone()]);
    let report = writing.work.await.unwrap().unwrap();

    assert_holds(disk.path(), &image.raw);
    let sent_again = report.wire_bytes.saturating_sub(data_bytes(&image) + OVERHEAD_BYTES);
    assert!(sent_again <= MIB as u64 + UNSENT_BYTES as u64, "{sent_again} bytes sent again");
}

/// Both servers contribute, and the survivor takes over the failed server's piece.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shares_work_and_reassigns_failed_servers_part() {
    let image = Prepared::of(noise(11, 320 * MIB));
    let (first, second) = (image.serve().await, image.serve().await);
    let dead = std::iter::repeat_n(Fault::Status(503, "dead"), 100_000);
    second.add_faults(std::iter::once(Fault::CutAfter(20 * MIB)).chain(dead));
    let disk = used_disk(320);

    let report = write_to(disk.path(), image.task(&[&first, &second])).await.unwrap();

    assert_holds(disk.path(), &image.raw);
    let sent = |origin: &Origin| -> usize {
        let served = origin.served();
        served.iter().filter(|it| it.path == "/pack").map(|it| it.range.len()).sum()
    };
    assert!((19 * MIB..21 * MIB).contains(&sent(&second)), "{} bytes", sent(&second));
    assert!(sent(&first) >= 299 * MIB, "{} bytes", sent(&first));
    let sent_again = report.wire_bytes.saturating_sub(data_bytes(&image) + OVERHEAD_BYTES);
    assert!(sent_again <= (MIB + UNSENT_BYTES) as u64, "{sent_again} bytes sent again");
}

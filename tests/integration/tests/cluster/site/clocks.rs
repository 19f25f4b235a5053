//! Wrong clocks.

use std::time::{Duration, SystemTime};

use super::{Site, assert_refused};

impl Site {
    /// Sets a host's clock to the true time plus `offset`. The first call must precede its start.
    fn set_clock(&self, host: u8, offset: &str) {
        std::fs::write(self.path("clock"), offset).unwrap();
        std::fs::rename(self.path("clock"), self.path(&format!("clock{host}"))).unwrap();
    }

    pub(super) fn clock_variables(&self, host: u8) -> Vec<String> {
        let file = self.path(&format!("clock{host}"));
        if !file.exists() {
            return Vec::new();
        }
        let fixed = "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1 FAKETIME_CACHE_DURATION=1 \
                     FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0 \
                     FAKETIME_DISABLE_SHM=1 NO_FAKE_STAT=1 FAKE_UTIME=0";
        let file = format!("FAKETIME_TIMESTAMP_FILE={}", file.display());
        fixed.split(' ').map(str::to_owned).chain([file]).collect()
    }

    /// Writes through a host, and returns whether the newest event has about the true time.
    async fn has_true_time(&self, host: u8) -> bool {
        self.until(host, "chassis create -o json", "metadata").await;
        let header = self.json(host, "cluster backup newest").await;
        let at = SystemTime::UNIX_EPOCH
            + Duration::from_micros(header["backup"]["at"].as_u64().unwrap());
        bessemer_runtime::clock::distance(at, SystemTime::now()) < Duration::from_secs(600)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_clock_of_the_leader_is_outvoted_and_named() {
    let mut site = Site::of(0).await;
    site.set_clock(1, "+0");
    site.serve(1).await;
    site.join(2, 1).await;
    site.join(3, 1).await;
    site.until(1, "doctor", "all 3 answer").await;
    site.set_clock(1, "+400d");
    site.until(2, "doctor", "the clock of host 1 is").await;
    assert!(site.has_true_time(1).await);
    assert_refused(site.run(2, "host rotate-authority").await, "host `1` has a clock");
}

#[tokio::test(flavor = "multi_thread")]
async fn site_recovers_after_all_its_clocks_were_ahead() {
    let mut site = Site::of(0).await;
    site.set_clock(1, "+400d");
    site.serve(1).await;
    assert!(!site.has_true_time(1).await);
    site.kill(1);
    site.set_clock(1, "+0");
    site.write(1, "admin.pem", "");
    site.serve(1).await;
    let is_corrected = async || site.has_true_time(1).await.then_some(()).ok_or_else(String::new);
    bessemer_testkit::wait_for("the true time", super::LIMIT, is_corrected).await.unwrap();
    site.must(1, "event verify").await;
}

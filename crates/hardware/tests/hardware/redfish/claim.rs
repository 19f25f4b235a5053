//! Once a claim is lost during an operation, no further mutating request is sent.

use std::sync::atomic::{AtomicUsize, Ordering};

use bessemer_hardware::{Bmc, BootDevice, unclaimed};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::json;
use tokio::sync::Notify;

use super::server::{CD, Server};

#[tokio::test]
async fn checks_fence_before_each_mutating_request() {
    // Eject, insert, and set the override.
    const REQUESTS: usize = 3;
    for granted in 0..REQUESTS {
        let server = Server::start();
        server.bend(CD, "/Image", json!("http://elsewhere/other.iso"));
        server.bend(CD, "/Inserted", json!(true));
        let machine = server.machine();
        let (asked, refused) = (AtomicUsize::new(0), Notify::new());
        let entitled = || -> BoxFuture<'_, ()> {
            if asked.fetch_add(1, Ordering::Relaxed) < granted {
                return unclaimed();
            }
            refused.notify_one();
            std::future::pending().boxed()
        };
        tokio::select! {
            done = machine.set_boot_device(BootDevice::Ramdisk, &entitled) => {
                panic!("done with a right to {granted} requests: {done:?}")
            }
            () = refused.notified() => {}
        }
        assert_eq!(server.orders().len(), granted);
        // The new holder of the claim starts over, and succeeds.
        machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap();
    }
}

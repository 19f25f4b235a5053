//! The contract tests that every hardware type must pass.

use bessemer_hardware::{Bmc, BootDevice, FirmwareChange, Indicator, unclaimed};
use futures::FutureExt;
use tokio::sync::Notify;

/// Checks power and boot device handling. `boots` reads the boot device independently of the
/// driver. `ramdisk` is the device for the deploy ramdisk.
pub(crate) async fn holds(bmc: &dyn Bmc, ramdisk: BootDevice, boots: impl AsyncFn() -> BootDevice) {
    for device in [ramdisk, BootDevice::Disk] {
        for _ in 0..2 {
            bmc.power_off(&unclaimed).await.unwrap();
            assert!(!bmc.is_on().await.unwrap());
        }
        for _ in 0..2 {
            bmc.set_boot_device(device, &unclaimed).await.unwrap();
            assert_eq!(boots().await, device);
            assert!(!bmc.is_on().await.unwrap(), "to set the boot device is not to switch on");
        }
        without_claim(bmc, Order::PowerOn).await;
        assert!(!bmc.is_on().await.unwrap());
        for _ in 0..2 {
            bmc.power_on(&unclaimed).await.unwrap();
            assert!(bmc.is_on().await.unwrap());
        }
        without_claim(bmc, Order::PowerOff).await;
        without_claim(bmc, Order::ShutDown).await;
        without_claim(bmc, Order::InjectNmi).await;
        assert!(bmc.is_on().await.unwrap());
        // Neither simulator supports NMIs, and an unsupported operation must fail permanently.
        if let Err(error) = bmc.inject_nmi(&unclaimed).await {
            assert!(!error.is_retryable(), "{error}");
        }
        for _ in 0..2 {
            bmc.shut_down(&unclaimed).await.unwrap();
            assert!(!bmc.is_on().await.unwrap());
        }
        let error = bmc.inject_nmi(&unclaimed).await.unwrap_err();
        assert!(!error.is_retryable(), "{error}");
    }
    bmc.power_off(&unclaimed).await.unwrap();
    without_claim(bmc, Order::Boot(ramdisk)).await;
    assert_eq!(boots().await, BootDevice::Disk);
    reports_firmware(bmc).await;
}

/// An unsupported change must fail permanently, and a successful one must be reported.
async fn reports_firmware(bmc: &dyn Bmc) {
    let before = bmc.firmware().await.unwrap();
    for wanted in [true, true, false] {
        match bmc.change_firmware(FirmwareChange::SecureBoot(wanted), &unclaimed).await {
            Ok(()) => assert_eq!(bmc.firmware().await.unwrap().secure_boot, Some(wanted)),
            Err(error) => {
                assert!(!error.is_retryable(), "{error}");
                assert_eq!(bmc.firmware().await.unwrap(), before);
            }
        }
    }
}

/// Checks booting from ISOs. `boots` reads the boot ISO and the config drive independently of the
/// driver.
pub(crate) async fn boots_isos(
    bmc: &dyn Bmc,
    isos: [&str; 2],
    boots: impl AsyncFn() -> Option<(String, Option<String>)>,
) {
    bmc.power_off(&unclaimed).await.unwrap();
    for (iso, config_drive) in [(isos[0], None), (isos[0], Some(isos[1])), (isos[1], None)] {
        let expected = Some((iso.to_owned(), config_drive.map(str::to_owned)));
        for _ in 0..2 {
            bmc.set_boot_iso(iso, config_drive, true, &unclaimed).await.unwrap();
            assert_eq!(boots().await, expected);
            assert!(!bmc.is_on().await.unwrap(), "to set what is booted is not to switch on");
        }
        bmc.power_on(&unclaimed).await.unwrap();
        bmc.power_off(&unclaimed).await.unwrap();
        assert_eq!(boots().await, expected, "it boots it again");
    }
    bmc.set_boot_device(BootDevice::Disk, &unclaimed).await.unwrap();
    assert_eq!(boots().await, None);
    without_claim(bmc, Order::BootIso(isos[0])).await;
    assert_eq!(boots().await, None);
}

/// Checks inserting and ejecting media. `holds` reads the CD drive independently of the driver.
pub(crate) async fn takes_cds(
    bmc: &dyn Bmc,
    images: [&str; 2],
    holds: impl AsyncFn() -> Option<String>,
) {
    bmc.power_on(&unclaimed).await.unwrap();
    for image in [Some(images[0]), Some(images[1]), None, Some(images[0])] {
        for _ in 0..2 {
            bmc.set_virtual_media(image, &unclaimed).await.unwrap();
            assert_eq!(holds().await.as_deref(), image);
        }
    }
    assert!(bmc.is_on().await.unwrap());
    without_claim(bmc, Order::Detach).await;
    assert_eq!(holds().await.as_deref(), Some(images[0]));
    bmc.power_off(&unclaimed).await.unwrap();
    bmc.set_boot_device(BootDevice::Disk, &unclaimed).await.unwrap();
    assert_eq!(holds().await, None);
}

/// Checks the identification LED. `is_seen` reads whether it is lit or blinking, independently of
/// the driver.
pub(crate) async fn sets_indicator(bmc: &dyn Bmc, is_seen: impl AsyncFn() -> bool) {
    for indicator in [Indicator::Blinking, Indicator::Off, Indicator::Lit, Indicator::Off] {
        for _ in 0..2 {
            bmc.set_indicator(indicator, &unclaimed).await.unwrap();
            assert_eq!(is_seen().await, indicator != Indicator::Off, "{indicator:?}");
        }
    }
    without_claim(bmc, Order::Light).await;
    assert!(!is_seen().await);
}

enum Order<'a> {
    Detach,
    Light,
    BootIso(&'a str),
    PowerOn,
    PowerOff,
    ShutDown,
    InjectNmi,
    Boot(BootDevice),
}

/// Runs an operation under a lost claim. It must block on the fence check, and change nothing.
async fn without_claim(bmc: &dyn Bmc, order: Order<'_>) {
    let asked = Notify::new();
    let refuse = || {
        asked.notify_one();
        std::future::pending().boxed()
    };
    let order = match order {
        Order::BootIso(iso) => bmc.set_boot_iso(iso, None, true, &refuse),
        Order::Detach => bmc.set_virtual_media(None, &refuse),
        Order::Light => bmc.set_indicator(Indicator::Lit, &refuse),
        Order::PowerOn => bmc.power_on(&refuse),
        Order::PowerOff => bmc.power_off(&refuse),
        Order::ShutDown => bmc.shut_down(&refuse),
        Order::InjectNmi => bmc.inject_nmi(&refuse),
        Order::Boot(device) => bmc.set_boot_device(device, &refuse),
    };
    tokio::select! {
        done = order => panic!("obeyed without the right to give it: {done:?}"),
        () = asked.notified() => {}
    }
}

//! Hardware type `manual-management`: a machine without a BMC. A person powers it on and has it
//! boot from the network.

use std::future::ready;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::{
    Bmc, BootDevice, FenceCheck, Firmware, FirmwareChange, HardwareError, Indicator, SerialConsole,
};

type Done<'a, T = ()> = BoxFuture<'a, Result<T, HardwareError>>;

/// A machine whose power state is only recorded.
#[derive(Debug)]
pub struct Machine {
    is_on: AtomicBool,
}

impl Machine {
    /// With the power state that was recorded last.
    #[must_use]
    pub const fn new(is_on: bool) -> Self {
        Self { is_on: AtomicBool::new(is_on) }
    }

    fn record(&self, is_on: bool) -> Done<'_> {
        self.is_on.store(is_on, Relaxed);
        ready(Ok(())).boxed()
    }
}

fn refuse<'a, T: Send + 'a>(operation: &'static str) -> Done<'a, T> {
    ready(Err(HardwareError::NotSupported { driver: "manual-management", operation })).boxed()
}

impl Bmc for Machine {
    fn is_on(&self) -> Done<'_, bool> {
        ready(Ok(self.is_on.load(Relaxed))).boxed()
    }

    fn set_boot_device<'a>(&'a self, _: BootDevice, _: FenceCheck<'a>) -> Done<'a> {
        ready(Ok(())).boxed()
    }

    fn set_boot_iso<'a>(
        &'a self,
        _: &'a str,
        _: Option<&'a str>,
        _: bool,
        _: FenceCheck<'a>,
    ) -> Done<'a> {
        refuse("boot from an ISO")
    }

    fn set_virtual_media<'a>(&'a self, image: Option<&'a str>, _: FenceCheck<'a>) -> Done<'a> {
        if image.is_some() { refuse("attach an image") } else { ready(Ok(())).boxed() }
    }

    fn set_indicator<'a>(&'a self, _: Indicator, _: FenceCheck<'a>) -> Done<'a> {
        refuse("set an indicator")
    }

    fn power_on<'a>(&'a self, _: FenceCheck<'a>) -> Done<'a> {
        self.record(true)
    }

    fn power_off<'a>(&'a self, _: FenceCheck<'a>) -> Done<'a> {
        self.record(false)
    }

    fn shut_down<'a>(&'a self, _: FenceCheck<'a>) -> Done<'a> {
        self.record(false)
    }

    fn reset<'a>(&'a self, _: bool, _: FenceCheck<'a>) -> Done<'a> {
        self.record(true)
    }

    fn inject_nmi<'a>(&'a self, _: FenceCheck<'a>) -> Done<'a> {
        refuse("inject an NMI")
    }

    fn firmware(&self) -> Done<'_, Firmware> {
        ready(Ok(Firmware::default())).boxed()
    }

    fn change_firmware<'a>(&'a self, _: FirmwareChange<'a>, _: FenceCheck<'a>) -> Done<'a> {
        refuse("change firmware or its settings")
    }

    fn serial_console(&self, _: bool) -> Done<'_, SerialConsole> {
        refuse("open a serial console")
    }
}

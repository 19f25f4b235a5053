//! A BMC that turns the conductor's calls into a few kinds of requests to a model.

use bessemer_domain::identity::SystemIdentity;
use bessemer_hardware::{
    Bmc, BootDevice, BootMode, FenceCheck, Firmware, FirmwareChange, HardwareError, Indicator,
    Inventory, SerialConsole, StagedTask, SystemInfo, Traces, Update, Volume, WantedVolume,
    Written,
};
use futures::FutureExt;
use futures::future::{BoxFuture, LocalBoxFuture};
use send_wrapper::SendWrapper;

/// The place from which a machine starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Source {
    #[default]
    Disk,
    /// The deploy ramdisk on a virtual medium.
    AgentMedium,
    /// A live system or an installer on a virtual medium.
    OtherMedium,
    /// Whatever the conductor serves at the time.
    Network,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Read,
    BootOnce(Source),
    BootAlways(Source),
    PowerOn,
    /// A system obeys the power button at once, so this stands for a shutdown too.
    PowerOff,
    SetBootMode(BootMode),
    Flash,
    CreateVolume,
    DeleteVolumes,
    /// A change that no model follows, such as that of the indicator.
    Other,
}

/// The machine after a request.
#[derive(Debug, Default)]
pub(crate) struct Status {
    pub(crate) is_on: bool,
    pub(crate) identity: SystemIdentity,
    pub(crate) boot_mode: Option<BootMode>,
    pub(crate) flashes: u32,
    pub(crate) has_volume: bool,
}

type Handler = dyn Fn(Request) -> LocalBoxFuture<'static, Result<Status, HardwareError>>;
type Reply<'a, T = ()> = BoxFuture<'a, Result<T, HardwareError>>;

/// The models live in one thread, and so does the conductor that runs among them.
struct ModelBmc(SendWrapper<Box<Handler>>);

pub(crate) fn bmc<F>(handle: impl Fn(Request) -> F + 'static) -> Box<dyn Bmc>
where
    F: Future<Output = Result<Status, HardwareError>> + 'static,
{
    let handler: Box<Handler> = Box::new(move |request| handle(request).boxed_local());
    Box::new(ModelBmc(SendWrapper::new(handler)))
}

pub(crate) fn error(retryable: bool) -> HardwareError {
    let [address, request, answer] = ["the BMC", "a request", "no response"].map(str::to_owned);
    HardwareError::Bmc { address, request, answer, retryable, reaction: None }
}

impl std::fmt::Debug for ModelBmc {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ModelBmc")
    }
}

impl ModelBmc {
    fn read<T: 'static>(&self, part: fn(Status) -> T) -> Reply<'_, T> {
        Box::pin(SendWrapper::new((self.0)(Request::Read).map(move |status| status.map(part))))
    }

    fn change<'a>(&'a self, request: Request, entitled: FenceCheck<'a>) -> Reply<'a> {
        Box::pin(SendWrapper::new(async move {
            entitled().await;
            (self.0)(request).await.map(drop)
        }))
    }

    fn boot<'a>(&'a self, source: Source, lasts: bool, entitled: FenceCheck<'a>) -> Reply<'a> {
        let request = if lasts { Request::BootAlways(source) } else { Request::BootOnce(source) };
        self.change(request, entitled)
    }
}

fn volumes(status: Status) -> Vec<Volume> {
    let volume =
        || Volume { name: "volume".to_owned(), level: "1".to_owned(), ..Volume::default() };
    Vec::from_iter(status.has_volume.then(volume))
}

impl Bmc for ModelBmc {
    fn is_on(&self) -> Reply<'_, bool> {
        self.read(|status| status.is_on)
    }

    fn system_info(&self) -> Reply<'_, SystemInfo> {
        self.read(|status| SystemInfo {
            uuid: status.identity.uuid.unwrap_or_default(),
            serials: status.identity.serials,
            boot_mode: status.boot_mode,
            is_os_running: Some(status.is_on),
            ..SystemInfo::default()
        })
    }

    fn inventory(&self) -> Reply<'_, Inventory> {
        self.read(|_| Inventory { cpu_count: 1, ..Inventory::default() })
    }

    fn firmware(&self) -> Reply<'_, Firmware> {
        self.read(|status| Firmware {
            components: vec![bessemer_hardware::Component::new(
                "bios",
                &status.flashes.to_string(),
            )],
            ..Firmware::default()
        })
    }

    fn update_traces(&self) -> Reply<'_, Traces> {
        self.read(|status| Traces { tasks: vec![status.flashes.to_string()], ..Traces::default() })
    }

    fn find_update<'a>(&'a self, before: &'a Traces) -> Reply<'a, Option<Update>> {
        Box::pin(async {
            Ok((self.update_traces().await? != *before).then_some(Update::Started(None)))
        })
    }

    fn follow_update<'a>(&'a self, _: Option<&'a str>, _: &'a Traces) -> Reply<'a, Written> {
        self.read(|_| Written { is_confirmed: true, ..Written::default() })
    }

    fn volumes(&self) -> Reply<'_, Vec<Volume>> {
        self.read(volumes)
    }

    fn match_volumes<'a>(&'a self, _: &'a [WantedVolume]) -> Reply<'a, Vec<Option<Volume>>> {
        self.read(|status| vec![volumes(status).pop()])
    }

    fn drives(&self) -> Reply<'_, Vec<(String, bessemer_hardware::Disk)>> {
        self.read(|_| Vec::new())
    }

    fn power_on<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::PowerOn, entitled)
    }

    fn power_off<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::PowerOff, entitled)
    }

    fn shut_down<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::PowerOff, entitled)
    }

    fn set_boot_device<'a>(&'a self, device: BootDevice, entitled: FenceCheck<'a>) -> Reply<'a> {
        match device {
            BootDevice::Disk => self.boot(Source::Disk, true, entitled),
            BootDevice::Setup => self.boot(Source::Disk, false, entitled),
            BootDevice::Ramdisk => self.boot(Source::AgentMedium, false, entitled),
            BootDevice::Network { lasting, .. } => self.boot(Source::Network, lasting, entitled),
        }
    }

    fn set_boot_iso<'a>(
        &'a self,
        iso: &'a str,
        _: Option<&'a str>,
        lasts: bool,
        entitled: FenceCheck<'a>,
    ) -> Reply<'a> {
        let is_agent = iso.contains("deploy-isos");
        self.boot(if is_agent { Source::AgentMedium } else { Source::OtherMedium }, lasts, entitled)
    }

    fn set_boot_mode<'a>(&'a self, mode: BootMode, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::SetBootMode(mode), entitled)
    }

    fn update_firmware<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
        entitled: FenceCheck<'a>,
    ) -> Reply<'a, Update> {
        Box::pin(async {
            self.change(Request::Flash, entitled).await.map(|()| Update::Started(None))
        })
    }

    fn create_volumes<'a>(
        &'a self,
        _: &'a [WantedVolume],
        entitled: FenceCheck<'a>,
    ) -> Reply<'a, Vec<StagedTask>> {
        Box::pin(async { self.change(Request::CreateVolume, entitled).await.map(|()| Vec::new()) })
    }

    fn delete_volumes<'a>(
        &'a self,
        _: &'a [String],
        entitled: FenceCheck<'a>,
    ) -> Reply<'a, Vec<StagedTask>> {
        Box::pin(async { self.change(Request::DeleteVolumes, entitled).await.map(|()| Vec::new()) })
    }

    fn change_firmware<'a>(&'a self, _: FirmwareChange<'a>, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::Other, entitled)
    }

    fn set_virtual_media<'a>(&'a self, _: Option<&'a str>, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::Other, entitled)
    }

    fn set_indicator<'a>(&'a self, _: Indicator, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::Other, entitled)
    }

    fn inject_nmi<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.change(Request::Other, entitled)
    }

    fn serial_console(&self, _: bool) -> Reply<'_, SerialConsole> {
        Box::pin(async { Err(error(false)) })
    }
}

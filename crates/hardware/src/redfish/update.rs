//! The requests that send a firmware image (DSP0268, `UpdateService`).
//!
//! BMCs do not say which targets and parameters they need. Each request therefore has a list of
//! forms, the vendor's own first, and the next one is sent if the BMC refuses one.

use futures::{StreamExt, stream};
use reqwest::{Body, StatusCode};
use serde_json::{Value, json};

use super::action::{Action, protocol_of};
use super::answer::Answer;
use super::resource::{Resource, same_path};
use super::service::Service;
use super::{Machine, firmware, flash};
use crate::component::select;
use crate::profile::{Profile, UpdateDialect};
use crate::{Component, FenceCheck, FirmwareFile, HardwareError, Role, Update, UpdateRules};

const SIMPLE_UPDATE: &str = "#UpdateService.SimpleUpdate";
const APPLY_TIME: &str = "@Redfish.OperationApplyTime";

/// Separates the parts of an upload. It is too long to occur in an image by chance.
const BOUNDARY: &str = "bessemer-7d1f0c5e9a3b48e6b2d4c8f16a90e753";

/// The ways in which a BMC gets a firmware image.
pub(super) struct Methods {
    updates: Resource,
    /// The BMC fetches a URL.
    pub(super) fetch: Option<Action>,
    /// The path for an upload, and whether it takes a multipart form.
    pub(super) upload: Option<(String, bool)>,
}

impl Methods {
    pub(super) async fn read(service: &Service) -> Result<Self, HardwareError> {
        let updates = service.required(&service.root().await?, "/UpdateService").await?;
        let fetch = match Action::of(&updates, SIMPLE_UPDATE) {
            Some(action) => Some(action.with_info(service).await?),
            None => None,
        };
        let multipart = updates.text("/MultipartHttpPushUri")?.map(|path| (path.to_owned(), true));
        let plain = updates.text("/HttpPushUri")?.map(|path| (path.to_owned(), false));
        if fetch.is_none() && multipart.is_none() && plain.is_none() {
            return Err(updates
                .request
                .failed("the BMC has neither SimpleUpdate nor a URI for uploads", false));
        }
        Ok(Self { updates, fetch, upload: multipart.or(plain) })
    }
}

/// Whether the BMC runs NVIDIA's variant of OpenBMC, which other vendors also ship.
fn is_nvidia(updates: &Resource) -> bool {
    ["/Oem/Nvidia", "/Actions/Oem/Nvidia"].iter().any(|it| updates.body.pointer(it).is_some())
}

/// See [`crate::Bmc::update_rules`].
pub(super) async fn rules(machine: &Machine) -> Result<UpdateRules, HardwareError> {
    let service = &machine.service;
    let updates = service.linked(&service.root().await?, "/UpdateService").await?;
    if updates.as_ref().is_some_and(is_nvidia) {
        return Ok(UpdateRules { logic_needs_power_cycle: true, ..UpdateRules::STANDARD });
    }
    Ok(machine.profile(&machine.system().await?).await?.updates)
}

/// The component that an image is for, and the machine that has it.
struct Subject {
    system: Resource,
    profile: &'static Profile,
    inventory: Vec<Component>,
    /// Empty if the BMC lists none under the name, and decides by the image.
    instances: Vec<Component>,
    role: Role,
}

impl Subject {
    async fn read(machine: &Machine, name: &str) -> Result<Self, HardwareError> {
        let system = machine.system().await?;
        let profile = machine.profile(&system).await?;
        let inventory = firmware::components(&machine.service, &system).await?;
        let instances: Vec<_> = select(&inventory, name).into_iter().cloned().collect();
        let role = instances.first().map_or_else(|| Role::named(name), |it| it.role);
        Ok(Self { system, profile, inventory, instances, role })
    }

    fn paths(&self) -> Vec<&str> {
        self.instances.iter().filter_map(|it| it.path.as_deref()).collect()
    }

    /// Without a target, an image for such a component would replace the running one.
    fn is_spare(&self) -> bool {
        self.instances.iter().any(|it| it.is_spare)
    }
}

/// Has the BMC fetch an image.
pub(super) async fn fetch(
    machine: &Machine,
    component: &str,
    url: &str,
    entitled: FenceCheck<'_>,
) -> Result<Update, HardwareError> {
    let service = &machine.service;
    let Methods { updates, fetch, upload } = Methods::read(service).await?;
    let protocol = protocol_of(url);
    let action = match fetch {
        Some(action) if action.allows("TransferProtocol", &protocol) => action,
        Some(action) if upload.is_none() => {
            let allowed = action.allowed("TransferProtocol").join(", ");
            return Err(updates.request.failed(
                format!("the BMC cannot fetch firmware by {protocol}, only by: {allowed}"),
                false,
            ));
        }
        Some(_) | None => return Ok(Update::NeedsUpload(0)),
    };
    let subject = Subject::read(machine, component).await?;
    // Only an upload can name a card, and can tell the BMC to keep the settings.
    if subject.profile.update_dialect == UpdateDialect::Supermicro
        && !subject.is_spare()
        && upload.as_ref().is_some_and(|(_, is_multipart)| *is_multipart)
    {
        return Ok(Update::NeedsUpload(0));
    }
    let mut body = json!({"ImageURI": image_uri(&action, url)});
    if action.requires("TransferProtocol") || !action.allowed("TransferProtocol").is_empty() {
        body["TransferProtocol"] = protocol.into();
    }
    if subject.profile.update_dialect == UpdateDialect::Dell && action.has_apply_time("OnReset") {
        body[APPLY_TIME] = "OnReset".into();
    }
    // AMI's parameter.
    let kinds = action.allowed("UpdateComponent");
    if let Some(kind) = kinds.iter().find(|kind| kind.eq_ignore_ascii_case(component)) {
        body["UpdateComponent"] = (*kind).into();
    }
    let mut refusal = None;
    for targets in fetch_targets(machine, &action, &subject).await {
        let mut body = body.clone();
        if !targets.is_empty() {
            body["Targets"] = json!(targets);
        }
        let answer = service.post(&action.target, &body, entitled).await?;
        // bmcweb offers the action, and refuses every URL.
        if upload.is_some() && answer.mentions(&["ActionParameterNotSupported"]) {
            refusal = None;
        } else if !answer.is_bad_request() {
            return flash::started(&updates, answer);
        } else if refusal.is_none() || targets.is_empty() {
            refusal = Some(answer.refusal());
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None if upload.is_some() => Ok(Update::NeedsUpload(0)),
        None => Err(updates.request.failed(
            format!("the BMC does not allow `{component}` as the target of an update"),
            false,
        )),
    }
}

/// The lists of targets for `SimpleUpdate`, in the order in which they are tried.
async fn fetch_targets<'a>(
    machine: &Machine,
    action: &Action,
    subject: &'a Subject,
) -> Vec<Vec<&'a str>> {
    // Cisco lists a sentence in place of paths.
    let mut allowed = action.allowed("Targets");
    allowed.retain(|path| path.starts_with('/') && !path.contains(' '));
    let is_allowed = |path: &&str| {
        action.accepts("Targets")
            && (allowed.is_empty() || allowed.iter().any(|it| same_path(it, path)))
    };
    let takes_targets = match subject.profile.update_dialect {
        UpdateDialect::Dell => false,
        UpdateDialect::Hpe => subject.is_spare() || subject.role == Role::Device,
        UpdateDialect::Standard | UpdateDialect::Supermicro => true,
    };
    let own = Some(subject.paths())
        .filter(|paths| takes_targets && !paths.is_empty() && paths.iter().all(is_allowed));
    if subject.is_spare() {
        return Vec::from_iter(own);
    }
    let system = Some(subject.system.path.as_str())
        .filter(|path| takes_targets && subject.role != Role::Bmc && is_allowed(path));
    let mut general = vec![Vec::new()];
    if let Some(system) = system {
        // Without a target, the image could go to another system of the BMC.
        let is_shared = machine.system_paths().await.is_ok_and(|all| all.len() > 1);
        if is_shared && own.is_some() {
            general.clear();
        } else {
            general.insert(usize::from(!is_shared), vec![system]);
        }
    }
    own.into_iter().chain(general).collect()
}

/// Cisco describes the form `IP:/PATH` in place of allowable values. It has no room for a port.
fn image_uri(action: &Action, url: &str) -> String {
    let omits_scheme = action.allowed("ImageURI").iter().any(|text| text.contains(":/PATH"));
    match url.split_once("://").and_then(|(_, rest)| rest.split_once('/')) {
        Some((host, path)) if omits_scheme => format!("{host}:/{path}"),
        Some(_) | None => url.to_owned(),
    }
}

/// Sends an image (DSP0266 12.6.2), with the parameters that have the number `form`.
pub(super) async fn upload(
    machine: &Machine,
    component: &str,
    form: usize,
    file: FirmwareFile,
    entitled: FenceCheck<'_>,
) -> Result<Update, HardwareError> {
    let service = &machine.service;
    let Methods { updates, upload, .. } = Methods::read(service).await?;
    let (path, is_multipart) = updates.required("/MultipartHttpPushUri", upload, false)?;
    let subject = Subject::read(machine, component).await?;
    if subject.is_spare()
        && (!is_multipart || subject.profile.update_dialect == UpdateDialect::Dell)
    {
        let text = format!("the BMC does not allow `{component}` as the target of an update");
        return Err(updates.request.failed(text, false));
    }
    let forms = match is_multipart {
        true => upload_forms(service, &updates, &subject).await?,
        false => Vec::new(),
    };
    let (content_type, head, tail) = match forms.get(form).or_else(|| forms.last()) {
        Some(parameters) => (
            format!("multipart/form-data; boundary={BOUNDARY}"),
            form_head(parameters, &file.name),
            format!("\r\n--{BOUNDARY}--\r\n"),
        ),
        None => ("application/octet-stream".to_owned(), String::new(), String::new()),
    };
    let size_bytes = (head.len() + tail.len()) as u64 + file.size_bytes;
    let content = stream::iter([Ok(head.into_bytes())])
        .chain(file.content)
        .chain(stream::iter([Ok(tail.into_bytes())]));
    let content = (size_bytes, Body::wrap_stream(content));
    let answer = service.upload(&path, &content_type, content, entitled).await?;
    match (refuses_form(&answer), form + 1 < forms.len()) {
        (false, _) => flash::started(&updates, answer),
        (true, true) => Ok(Update::NeedsUpload(form + 1)),
        (true, false) => Err(answer.request.failed(answer.summary(), false)),
    }
}

/// bmcweb answers 500 if it has no service for the target, and would do so for every repeat.
fn refuses_form(answer: &Answer) -> bool {
    answer.is_bad_request() || answer.status == StatusCode::INTERNAL_SERVER_ERROR
}

/// The values for `UpdateParameters`, in the order in which they are tried.
async fn upload_forms(
    service: &Service,
    updates: &Resource,
    subject: &Subject,
) -> Result<Vec<Value>, HardwareError> {
    let targets = |paths: &[&str]| json!({"Targets": paths});
    let paths = subject.paths();
    if subject.is_spare() {
        return Ok(vec![targets(&paths)]);
    }
    let managers = service.manager_paths(&subject.system).await?;
    let manager = managers.first().map(String::as_str).filter(|_| subject.role == Role::Bmc);
    let is_twin = |it: &&Component| it.role == subject.role && !it.is_spare && it.path.is_some();
    let listed = match subject.role {
        // `bios` and `bmc` are not in the inventory, which has them under the vendor's names.
        Role::Bios | Role::Bmc if paths.is_empty() => {
            subject.inventory.iter().find(is_twin).and_then(|it| it.path.as_deref())
        }
        Role::Bios | Role::Bmc | Role::Logic | Role::Device => None,
    };
    let own = if paths.is_empty() { Vec::from_iter(listed) } else { paths };
    // Packages name the running images that they replace, and many BMCs refuse those as targets.
    let tray = tray_of(service, subject).await?;
    let mut forms = vec![targets(&Vec::from_iter(tray.as_deref()))];
    forms.extend(manager.map(|it| targets(&[it])));
    forms.extend((!own.is_empty()).then(|| targets(&own)));
    match subject.profile.update_dialect {
        UpdateDialect::Dell => return Ok(vec![json!({"Targets": [], APPLY_TIME: "OnReset"})]),
        UpdateDialect::Supermicro => {
            let bios = subject.system.link("/Bios")?.filter(|_| subject.role == Role::Bios);
            let paths = manager.or(bios).map_or(own, |it| vec![it]);
            return Ok(supermicro_forms(subject.role, &paths));
        }
        UpdateDialect::Standard | UpdateDialect::Hpe => {}
    }
    // Without it, NVIDIA's parts refuse an older version.
    if is_nvidia(updates) {
        forms.insert(0, forms[0].clone());
        forms[0]["ForceUpdate"] = true.into();
    }
    Ok(forms)
}

/// The flags that keep the configuration differ between boards, so every form has some.
fn supermicro_forms(role: Role, targets: &[&str]) -> Vec<Value> {
    let form = |part: &str, kept: &[&str]| {
        let flags: Value = kept.iter().map(|it| (format!("Preserve{it}"), true)).collect();
        json!({"Targets": targets, APPLY_TIME: "Immediate", "Oem": {"Supermicro": {part: flags}}})
    };
    match role {
        Role::Bmc => vec![form("BMC", &["Cfg", "Sdr", "Ssl"])],
        Role::Bios => vec![
            form("BIOS", &["ME", "NVRAM", "SMBIOS"]),
            form("BIOS", &["SMBIOS", "OA", "SETUPCONF", "SETUPPWD", "SECBOOTKEY", "BOOTCONF"]),
            form("BIOS", &["SMBIOS", "BOOTCONF"]),
        ],
        Role::Logic | Role::Device => vec![json!({"Targets": targets, APPLY_TIME: "Immediate"})],
    }
}

/// On NVIDIA's Grace Blackwell trays, a second controller holds the UEFI and the GPU firmware.
async fn tray_of(service: &Service, subject: &Subject) -> Result<Option<String>, HardwareError> {
    let is_on_tray = subject.inventory.iter().any(|it| it.id == "HGX_FW_CPU_0")
        && (subject.role == Role::Bios
            || subject.instances.iter().any(|it| it.id.starts_with("HGX_")));
    if !is_on_tray {
        return Ok(None);
    }
    Ok(service.optional("/redfish/v1/Chassis/HGX_Chassis_0").await?.map(|it| it.path))
}

/// A multipart form up to the content of its file.
fn form_head(parameters: &Value, file_name: &str) -> String {
    let name = file_name
        .replace(|letter: char| !letter.is_ascii_alphanumeric() && !".-_".contains(letter), "_");
    format!(
        "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"UpdateParameters\"\r\nContent-Type: application/json\r\n\r\n{parameters}\r\n\
         --{BOUNDARY}\r\nContent-Disposition: form-data; name=\"UpdateFile\"; filename=\"{name}\"\r\n\
         Content-Type: application/octet-stream\r\n\r\n"
    )
}

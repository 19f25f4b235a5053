"""The origin of each modelled behaviour: a GitHub repository and a path or an issue in it, or `ASSUMED`.

No model has been compared with a physical BMC. Where the sources are silent on what a request does,
a model mostly assumes the outcome that is worst for the client. All durations are invented.
"""

from .dell import Idrac
from .hpe import Ilo
from .lenovo import Xcc
from .model import Model
from .nvidia import Gb200
from .openbmc import OpenBmc
from .supermicro import Supermicro

ASSUMED = "assumed"

DELL = "dell/iDRAC-Redfish-Scripting"
DELL_SIMPLE = f"{DELL} Redfish Python/DeviceFirmwareSimpleUpdateTransferProtocolREDFISH.py"
DELL_UPLOAD = f"{DELL} Redfish Python/DeviceFirmwareMultipartUploadREDFISH.py"
DELL_REPOSITORY = f"{DELL} Redfish Python/FirmwareUpdateLocalRepoREDFISH.py"
DELL_BIOS = "dell/dellemc-openmanage-ansible-modules plugins/modules/idrac_bios.py"
HPE_REFERENCE = "HPEDevCom/redfishdocs docs/redfishServices/ilos"
HPE_UPDATES = f"{HPE_REFERENCE}/supplementDocuments/updateService.md"
HPE_BLOG = "HPEDevCom/redfishdocs docs/references_and_material/blogposts/firmware_updates/part3"
ILOREST = "HewlettPackard/python-redfish-utility ilorest/extensions/iLO_REPOSITORY_COMMANDS/FwpkgCommand.py"
ILO_MOCKUP = "HewlettPackard/ilo-redfish-emulator mockups"
LENOVO_SCRIPT = "lenovo/python-redfish-lenovo examples/update_firmware.py"
CONFLUENT = "lenovo/confluent confluent_server/aiohmi/redfish/oem/lenovo/xcc.py"
POSTMAN = "supermicro/redfish Postman_Collections"
BMCLIB = "bmc-toolbox/bmclib providers/supermicro"
BMCWEB = "openbmc/bmcweb redfish-core/lib"
CODE_MANAGEMENT = "openbmc/phosphor-bmc-code-mgmt"
SETTINGS_MANAGER = "openbmc/bios-settings-mgr src/manager.cpp"
NVIDIA_BMCWEB = "NVIDIA/bmcweb redfish-core/lib"
NVFWUPD_GUIDE = "NVIDIA/open-nvfwupd firmware_update_guide/docs/appendix"
LIBREDFISH = "NVIDIA/libredfish"
MOCKUPS = f"{LIBREDFISH} tests/mockups"
IRONIC = "openstack/ironic ironic/drivers/modules/redfish"

EVERY_VENDOR = [
    ("A start, a stop or a restart of the BMC during a write destroys the image.", ASSUMED),
    ("Only a running system hears GracefulShutdown, and the BMC never forces it.", ASSUMED),
    ("A written image and pending settings outlive a restart of the BMC, which leaves the server alone.", ASSUMED),
]

BEHAVIOURS: dict[type[Model], list[tuple[str, str]]] = {
    Idrac: [
        *EVERY_VENDOR,
        ("Ids have state, version and slot. A card's Name has its MAC address.", f"{MOCKUPS}/dell_multi_dpu"),
        ("An update gets 202, and its job in Location.", DELL_SIMPLE),
        ("SimpleUpdate does not support Targets.", f"{DELL} issue 247"),
        ("A request with Targets gets 400, and one without an apply time counts as OnReset.", ASSUMED),
        ("Immediate restarts the server.", f"{DELL} issue 166"),
        ("That restart has no shutdown.", ASSUMED),
        ("Images for the BIOS and for cards are Scheduled, and run in the next POST.", DELL_UPLOAD),
        ("Several of them share one restart.", DELL_REPOSITORY),
        ("A job of settings shares it too, and runs last.", ASSUMED),
        ("A card with a sideband is written at once, and ends as UserIntervention.", f"{DELL} issues 266, 375"),
        ("The iDRAC's image runs at once, and the iDRAC restarts before Completed shows.", f"{DELL} issue 231"),
        ("Its restart ends all sessions.", DELL_UPLOAD),
        ("A CPLD's image must not be stacked with another.", DELL_REPOSITORY),
        ("An AC cycle follows it by itself.", DELL_UPLOAD),
        ("Settings get a job only with an apply time, and are not applied without one.", f"{DELL} issue 84"),
        ("A scheduled job of settings blocks the next PATCH.", f"{DELL} issue 249"),
        ("The error is SYS011.", "NVIDIA/infra-controller crates/machine-controller/src/handler.rs"),
        ("Deleting that job discards its values. A running job cannot be deleted.", DELL_BIOS),
        ("The job is under both Jobs and Oem/Dell/Jobs of the manager.", f"{DELL} issues 250, 319"),
        ("Bios shows the new values before their job has ended.", "dsx-ai-factory/libredfish pull request 25"),
        ("The names and TaskStates of jobs, and the message ids of downloads, writes and failures.", ASSUMED),
        ("BootProgress may be that of the previous boot, and is OEM for most of POST.", f"{IRONIC}/utils.py"),
    ],
    Ilo: [
        *EVERY_VENDOR,
        ("Ids are places in a list that differs between machines. DeviceContext has the slot.", ILO_MOCKUP),
        ("The numbers also shift at each POST.", ASSUMED),
        ("SimpleUpdate has no apply time.", f"{HPE_REFERENCE}/ilo7"),
        ("An apply time gets 400.", ASSUMED),
        ("SimpleUpdate returns a task and a monitor, and Oem.Hpe.State shows the progress.", HPE_BLOG),
        ("The task has a Payload, and is lost when the iLO restarts.", ASSUMED),
        (f"SimpleUpdate takes a card's package, although {HPE_BLOG} denies it.", HPE_UPDATES),
        ("Targets limits an update to those devices. Without it, all that fit are updated.", HPE_UPDATES),
        ("A second flash, a target without PLDM and a PATCH in POST are refused.", f"{HPE_REFERENCE}/ilo6"),
        ("The iLO and the System ROM are such targets.", ASSUMED),
        ("The BIOS's task completes before the restart that activates it.", f"{IRONIC}/firmware.py"),
        ("The iLO restarts by itself after its own image. A card may need a restart of the server.", ILOREST),
        ("Some BMCs update no card between their own update and the next boot.", f"{IRONIC}/firmware.py"),
        ("The iLO is one of them.", ASSUMED),
        ("Settings stay pending until a restart.", f"{HPE_REFERENCE}/supplementDocuments/biosDoc.md"),
        ("A second PATCH overwrites them, and they outlive a new BIOS.", ASSUMED),
        ("BootProgress stays None, and only Oem.Hpe.PostState shows the boot.", f"{ILO_MOCKUP}/DL360_Gen12"),
    ],
    Xcc: [
        *EVERY_VENDOR,
        ("Primary, backup and pending images share a Name. Cards have generic ones.", f"{MOCKUPS}/lenovo"),
        ("The only target is the BMC's backup bank.", LENOVO_SCRIPT),
        ("Another target gets 400, and a second update 503.", ASSUMED),
        ("The task completes early, and names the job that does the work.", CONFLUENT),
        ("The task has a Payload. The job's Id and messages. Both are lost when the BMC restarts.", ASSUMED),
        ("A written image is pending: UEFI until the server restarts, the BMC's until it is reset.", CONFLUENT),
        ("The BMC does not restart by itself.", "fwupd/fwupd plugins/redfish/redfish.quirk"),
        ("With OnReset, the job waits for the next start.", LENOVO_SCRIPT),
        ("A card is written only while the server is on, and is active after a restart.", ASSUMED),
        ("Bios/Pending has all attributes, and a PATCH overwrites them.", f"{LIBREDFISH} src/standard.rs"),
        ("They outlive a new UEFI.", ASSUMED),
        ("There is no BootProgress, and SystemStatus ends at BootingOSOrInUndetectedOS.", f"{MOCKUPS}/lenovo"),
    ],
    Supermicro: [
        *EVERY_VENDOR,
        ("Backup, golden and staging copies are listed as enabled.", f"{MOCKUPS}/supermicro"),
        ("SimpleUpdate has its own targets, none for a card, and no Oem parameter.", f"{MOCKUPS}/supermicro"),
        ("An upload names Bios or the manager, and an apply time.", f"{POSTMAN}/11_update_service"),
        ("Without either it gets 400. A card's target is its entry, and a restart activates it.", ASSUMED),
        ("The response names the task in a message.", "fwupd/fwupd plugins/redfish/fu-redfish-smc-device.c"),
        ("A task has a Name such as `BMC Update`, no Payload and an empty message.", f"{BMCLIB}/docs/x12.md"),
        ("A second upload gets OemFirmwareAlreadyInUpdateMode.", f"{BMCLIB}/x12.go"),
        ("With OnReset, the BIOS is written at the next start.", f"{POSTMAN}/11_update_service"),
        ("Otherwise the BMC cuts the server's power for the write, and leaves it off.", ASSUMED),
        ("An upload of the BIOS has flags such as PreserveSETUPCONF and PreserveNVRAM.", f"{BMCLIB}/x12.go"),
        ("Either keeps current and pending settings. Without them, as in SimpleUpdate, all are reset.", ASSUMED),
        ("The BMC restarts by itself after its own image, and loses its tasks.", ASSUMED),
        ("Settings are sent to Bios itself.", f"{POSTMAN}/06_systems"),
        ("Bios/SD takes them too, and lacks Attributes if none are pending.", f"{LIBREDFISH} src/supermicro.rs"),
        ("BootProgress ends at SystemHardwareInitializationComplete.", f"{BMCLIB}/x12.go"),
    ],
    OpenBmc: [
        *EVERY_VENDOR,
        ("Names are generic. Description and RelatedItem tell the BMC and the BIOS.", f"{BMCWEB}/update_service.hpp"),
        ("A device's Id ends in a random number, new for each image.", f"{CODE_MANAGEMENT} common/src/software.cpp"),
        ("An upload takes one target: the manager or an entry. None gets 500.", f"{BMCWEB}/update_service.hpp"),
        ("Unknown parameters get 400, and ForceUpdate was unknown until 2026.", f"{BMCWEB}/update_service.hpp"),
        ("Tasks are lost when the BMC restarts.", ASSUMED),
        ("The BMC's image restarts it only with Immediate.", f"{CODE_MANAGEMENT} bmc/activation.cpp"),
        ("A card is reset at once only with Immediate.", f"{CODE_MANAGEMENT} common/src/device.cpp"),
        ("Otherwise a restart of the server activates it.", ASSUMED),
        (
            "The BIOS updater shuts a running server down, and starts it again. The version shows in POST.",
            f"{CODE_MANAGEMENT} spi-flash/bios/bios_device.cpp",
        ),
        ("It fails if the server stays on.", f"{CODE_MANAGEMENT} common/src/host_power.cpp"),
        ("Bios has a settings object, as in forks. Upstream has none.", ASSUMED),
        ("A new table of attributes from the host discards the pending values.", SETTINGS_MANAGER),
        ("A new BIOS sends such a table before it reads them.", ASSUMED),
        ("BootProgress goes from None to OSRunning.", f"{BMCWEB}/systems.hpp"),
    ],
    Gb200: [
        *EVERY_VENDOR,
        ("Two systems and managers, generic Names, only uploads and Immediate.", f"{MOCKUPS}/nvidia_gb200"),
        ("The BMC's image has no target; UEFI and GPUs have the HGX chassis.", f"{LIBREDFISH} src/nvidia_gbx00.rs"),
        ("With other targets, the task fails.", ASSUMED),
        ("A second update gets 409.", f"{NVIDIA_BMCWEB}/nvidia_update_service.hpp"),
        (
            "Without ForceUpdate, the same version is skipped, and an older one fails the task.",
            "NVIDIA/pldm fw-update/component_updater.cpp",
        ),
        ("The task completes, with AwaitToActivate for each device.", f"{NVFWUPD_GUIDE}/parallel-update.rst"),
        ("The BMC's Resolution offers a DC or an AC cycle.", f"{NVFWUPD_GUIDE}/parallel-update.rst"),
        ("A restart of the BMC serves too.", "NVIDIA/infra-controller crates/machine-controller/src/handler.rs"),
        ("On a GH200, UEFI needs an AC cycle.", f"{MOCKUPS}/nvidia_gh200"),
        ("On an H100, a GPU needs a DC cycle, and a reset does not serve.", f"{MOCKUPS}/nvidia_viking"),
        ("Both hold for a GB200.", ASSUMED),
        ("AuxPowerCycle is refused while the server is on.", f"{NVIDIA_BMCWEB}/nvidia_platform_power_cycle.hpp"),
        ("The BMC goes away, and the client then sends On.", f"{NVFWUPD_GUIDE}/full-rack-parallel-update.rst"),
        ("Pending settings outlive an AC cycle.", SETTINGS_MANAGER),
        ("They also outlive a new UEFI. Tasks are lost when the BMC restarts.", ASSUMED),
        ("BootProgress ends at OSRunning.", f"{MOCKUPS}/nvidia_gb200"),
    ],
}

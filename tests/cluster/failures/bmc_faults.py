"""BMCs that refuse a request of the deployment."""

from tests.testbed.redfish import SYSTEM, SYSTEMS, Reply, collection

from .row import Fault, Row
from .server import MANAGER, FaultyBmc, Server, refusal

NO_SHARE = refusal(400, "IDRAC.2.8.RAC0720", "Unable to locate the ISO or IMG image file in the network share.")
NO_LICENCE = refusal(403, "SMC.1.0.OemLicenseNotPassed", "Not licensed to perform this request.")
NO_PRIVILEGE = refusal(403, "Base.1.12.InsufficientPrivilege", "There are insufficient privileges for the account.")
INITIAL_PASSWORD = refusal(403, "Base.1.12.PasswordChangeRequired", "Access is denied.")


def refuses(method: str, path_end: str, response: Reply) -> Fault:
    def fault(server: Server) -> None:
        server.bmc.intercept = lambda its, target, _: response if its == method and target.endswith(path_end) else None

    return fault


def remove_drives(server: Server) -> None:
    server.media.clear()
    server.bmc.extra[f"{MANAGER}/VirtualMedia"] = collection()


def redirect_to_other_origin(server: Server) -> None:
    """It has a new address, because a BMC that has served a path is retried for minutes."""
    front = FaultyBmc(server)
    front.intercept = lambda _method, target, _: Reply(301, headers={"Location": server.bmc.url + target})
    server.set(redfish_address=front.url)


def forbid_power_on(server: Server) -> None:
    allowed = {"ResetType@Redfish.AllowableValues": ["ForceOff", "Nmi"]}
    server.reported["Actions"] = {"#ComputerSystem.Reset": allowed}


def forbid_boot_from_cd(server: Server) -> None:
    server.reported["Boot"] = {"BootSourceOverrideTarget@Redfish.AllowableValues": ["None", "Pxe", "Hdd"]}


ROWS = [
    Row("insert-refused", refuses("POST", "InsertMedia", NO_SHARE), "Unable to locate the ISO"),
    Row("no-virtual-drive", remove_drives, "have a virtual drive for CDs"),
    Row("licence-missing", refuses("GET", "/VirtualMedia", NO_LICENCE), "Not licensed"),
    Row("redirect-to-other-origin", redirect_to_other_origin, "put its address into driver_info.redfish_address"),
    Row("initial-password", refuses("GET", SYSTEM, INITIAL_PASSWORD), "initial password must be changed"),
    Row("wrong-password", lambda it: it.set(redfish_password="outdated"), "the BMC rejects the login"),
    Row("read-only-account", refuses("PATCH", SYSTEM, NO_PRIVILEGE), "insufficient privileges"),
    Row("wrong-system-id", lambda it: it.set(redfish_system_id=f"{SYSTEMS}/2"), "there is no system"),
    Row("reset-type-not-allowed", forbid_power_on, "no ResetType On or ForceOn is allowed"),
    Row("cd-boot-not-allowed", forbid_boot_from_cd, "no BootSourceOverrideTarget Cd or UsbCd is allowed"),
    Row("other-machine", Server.install_board, "but the BMC reports a machine with"),
]

"""Plants the markers: each scenario leaves a node or another resource with secrets in it."""

import base64
import gzip
import itertools
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from tests.testbed.checks import check
from tests.testbed.redfish import SYSTEMS

from . import policy
from .audit import Audit, Json
from .origin import REFUSING, checksum
from .policy import LESSEES, OPERATORS, OWNERS, STAFF, Kind, Role

ADMIN, OWNER, LESSEE, EARLIER, STRANGER = Role.ADMIN, Role.OWNER, Role.LESSEE, Role.EARLIER, Role.STRANGER
RESOURCE_CLASS = "gold"
TRAIT = "CUSTOM_PLANTED"

#: The values of the references in a request, by field name: `node`, `port`, `at_revision` and so on.
References = dict[str, str]


@dataclass(frozen=True)
class Author:
    """A caller who plants markers, with their kinds and the roles that must see them."""

    name: str
    role: Role
    redacted: Kind
    private: Kind
    redacted_seen_by: frozenset[Role]
    private_seen_by: frozenset[Role]


ONLY_ADMIN = frozenset({ADMIN})
BY_SITE = Author("site's", ADMIN, policy.SITE_REDACTED, policy.SITE_PRIVATE, OPERATORS, STAFF)
BY_OWNER = Author("owner's", OWNER, policy.OWNER_REDACTED, policy.OWNER_PRIVATE, OPERATORS | {OWNER}, STAFF | OWNERS)
BY_LESSEE = Author(
    "lessee's", LESSEE, policy.LESSEE_REDACTED, policy.LESSEE_PRIVATE, OPERATORS | {LESSEE}, STAFF | LESSEES
)
# Later work replaces these in the node, so only the history is certain to have them.
BY_EARLIER = Author(
    "earlier lessee's", EARLIER, policy.EARLIER_REDACTED, policy.EARLIER_PRIVATE, ONLY_ADMIN, ONLY_ADMIN
)
BY_STRANGER = Author(
    "unrelated project's",
    STRANGER,
    policy.STRANGER_REDACTED,
    policy.STRANGER_PRIVATE,
    OPERATORS | {STRANGER},
    STAFF | {STRANGER},
)
#: The parts of a leased node that describe the machine, which its lessee may see.
BY_LESSOR = Author("leased node's", ADMIN, policy.LEASED_REDACTED, policy.LEASED_PRIVATE, OPERATORS, STAFF)


@dataclass
class Resource:
    """A resource that belongs to a project, and the references by which requests can name it."""

    kind: str
    #: The first is its id.
    references: list[str]
    #: The projects that may know of it.
    projects: set[Role]
    #: Of a node: earlier revisions, and the ids of history entries and of operations.
    revisions: list[str] = field(default_factory=list)
    entries: list[str] = field(default_factory=list)
    operations: list[str] = field(default_factory=list)


class Fixtures:
    def __init__(self, audit: Audit) -> None:
        self.audit, self.client = audit, audit.client
        self.resources: list[Resource] = []
        #: References to resources of the whole site.
        self.shared: list[References] = []
        self.nodes: dict[str, Resource] = {}
        self.bmc_password = audit.secret("password that the BMC needs")
        self.own_error = ""
        self._numbers = itertools.count(1)

    def plant(self) -> None:
        scenarios: list[Callable[[], None]] = [
            self.leased_again,
            self.handed_over,
            self.handed_over_after_failure,
            self.staged,
            self.failed_for_lessee,
            self.rolled_out,
            self.foreign,
            self.remote_iso,
            self.remote_kernel,
            self.served_iso,
            self.awaiting_boot,
            self.retrying,
            self.redfish,
            self.printing_step,
            self.refusing_bmc,
            self.spares,
            self.site_wide,
            self.inspection_rules,
        ]
        self.client.must(ADMIN, "UpdateSiteSettings", set={"projects.steps": "*:*"})
        with ThreadPoolExecutor(4) as pool:
            futures = [pool.submit(scenario) for scenario in scenarios]
        if errors := [error for future in futures if isinstance(error := future.exception(), Exception)]:
            raise ExceptionGroup("cannot plant the markers", errors)
        for image in self.client.must(ADMIN, "ListImages")["images"]:
            self.shared.append({"image": image["resolved"]["id"]})
        for name in "leased-again", "handed-over-failed", "failed":
            history = self.client.rest(ADMIN, "GET", f"/v1/nodes/{name}/history").json()["history"]
            self.nodes[name].entries = [it["uuid"] for it in history if it["severity"] != "INFO"][:2]
            listed = self.client.must(ADMIN, "ListOperations", filter={"node": name})["operations"]
            self.nodes[name].operations = [it["id"] for it in listed if it.get("deployment_id")]

    # Scenarios

    def leased_again(self) -> None:
        """The earlier lessee has undeployed, and the present one has a deployment with every part."""
        node = self.enroll("leased-again", lessee=EARLIER, is_complete=True)
        self.client.must(ADMIN, "InspectNode", node=node)
        self.wait(node, "manageable")
        self.provide(node)
        self.set_instance_info(node, BY_EARLIER, "undeployed")
        self.deploy(node, BY_EARLIER, "undeployed", "active")
        self.update(node, ADMIN, automated_clean=True)
        self.client.must(EARLIER, "UndeployNode", node=node)
        self.wait(node, "available")
        self.update(node, ADMIN, automated_clean=False)
        self.lease(node)
        self.set_instance_info(node, BY_LESSEE, "running")
        self.deploy(node, BY_LESSEE, "running", "active")
        self.attach_media(node, BY_LESSEE)
        self.attach_resources(node, BY_LESSOR, {OWNER, LESSEE})
        self.allocate(node, BY_LESSEE)

    def handed_over(self) -> None:
        """The lessee changes while the earlier lessee's system is still deployed."""
        node = self.provide(self.enroll("handed-over", lessee=EARLIER))
        self.set_instance_info(node, BY_EARLIER, "handed-over")
        self.deploy(node, BY_EARLIER, "handed-over", "active")
        self.client.must(EARLIER, "RescueNode", node=node, rescue_password=self.audit.secret("rescue password"))
        self.wait(node, "rescue")
        self.client.must(EARLIER, "UnrescueNode", node=node)
        self.wait(node, "active")
        self.attach_media(node, BY_EARLIER)
        self.allocate(node, BY_EARLIER)
        self.lease(node)

    def handed_over_after_failure(self) -> None:
        node = self.provide(self.enroll("handed-over-failed", lessee=EARLIER))
        missing = self.signed(BY_EARLIER, "missing image", f"/missing/{self.private(BY_EARLIER, 'missing image')}")
        self.deploy_image(node, EARLIER, missing, "deploy failed")
        url = self.url(BY_EARLIER, "failed step", f"/missing/{self.private(BY_EARLIER, 'error of a step')}")
        self.deploy(
            node, BY_EARLIER, "failed", "deploy failed", [{"step": "fail", "priority": 50, "args": {"url": url}}]
        )
        self.lease(node)

    def failed_for_lessee(self) -> None:
        node = self.provide(self.enroll("failed", lessee=LESSEE))
        target = self.audit.signed("redirect of an image", "/missing/target", policy.LESSEE_REDACTED, ())
        self.audit.origin.redirects["/moved"] = target
        self.deploy_image(node, LESSEE, self.audit.origin.url("/moved"), "deploy failed")
        sums = self.audit.signed("missing checksum file", "/missing/sums", policy.LESSEE_REDACTED, ONLY_ADMIN)
        self.deploy_image(node, LESSEE, self.audit.origin.url("/files/unchecked"), "deploy failed", sums)
        corrupt = self.audit.signed("image with a wrong checksum", "/files/bad", policy.LESSEE_REDACTED, ONLY_ADMIN)
        self.deploy_image(node, LESSEE, corrupt, "deploy failed")
        # With `http`, the agent downloads the image, and the error is the agent's.
        self.deploy_image(node, LESSEE, corrupt, "deploy failed", image_download_source="http")
        self.own_error = self.private(BY_LESSEE, "missing image")
        missing = self.signed(BY_LESSEE, "missing image", f"/missing/{self.own_error}")
        self.deploy_image(node, LESSEE, missing, "deploy failed")

    def staged(self) -> None:
        """The owner has updated firmware and staged an image, and then leased the node."""
        node = self.enroll("staged")
        # A simulated BMC reports the text after the last slash as the new version.
        url = self.audit.signed("firmware image", "/files/firmware", policy.OWNER_REDACTED, ONLY_ADMIN) + "&v=/2.0"
        sums = self.audit.signed("firmware checksum file", "/sums/firmware", policy.OWNER_REDACTED, ONLY_ADMIN)
        settings = [{"component": "BIOS", "url": url, "checksum": sums}]
        step = {"interface": "firmware", "step": "update", "args": {"settings": settings}}
        self.client.must(OWNER, "CleanNode", node=node, plugin_steps=[step])
        self.wait(node, "manageable")
        self.provide(node)
        image = {"source": self.signed(BY_OWNER, "staged image", "/files/staged"), "checksum": checksum("staged")}
        self.client.must(OWNER, "StageImage", node=node, image=image)
        check("staged_image" in self.wait(node, "available"), "no image was staged")
        self.lease(node)
        reason = f"see {self.link(BY_LESSOR, 'maintenance reason')}, then call"
        self.client.must(OWNER, "SetNodeMaintenance", node=node, maintenance=True, reason=reason)

    def rolled_out(self) -> None:
        """A rollout's health check has failed."""
        node = self.provide(self.enroll("rolled-out"))
        author = Author("rollout's", ADMIN, policy.OWNER_REDACTED, policy.OWNER_PRIVATE, OPERATORS, STAFF)
        health = {"url": self.signed(BY_SITE, "rollout's health check", "/missing/health"), "limit_seconds": 1}
        deployment = self.deployment(author, "rolled-out")
        # A rollout refuses secret arguments, because they are sealed for one node.
        deployment["deploy_steps"][0]["args"] = {"url": deployment["deploy_steps"][0]["args"]["url"]}
        spec = {"deployment": deployment, "health_check": health}
        name = self.private(BY_SITE, "rollout's name")
        rollout = self.client.must(ADMIN, "CreateRollout", name=name, nodes=[node], spec=spec)["metadata"]["id"]
        self.audit.wait_for(node, "the rollout", lambda status: status["provision_state"] == "active")
        self.audit.cluster.wait_until(
            lambda: self.client.must(ADMIN, "GetRollout", rollout=rollout)["status"].get("failed_count"),
            "the health check to fail",
        )
        self.shared.append({"rollout": rollout})

    def foreign(self) -> None:
        """Another project's node, which is a child of the owner's."""
        parent = self.enroll("parent")
        name = self.private(BY_STRANGER, "node name")
        trait = f"CUSTOM_{name.upper()}"
        node = self.enroll(name, owner=STRANGER, is_complete=True, parent_node=parent, traits=[trait])
        self.nodes["foreign"] = self.nodes.pop(name)
        self.provide(node)
        self.set_instance_info(node, BY_STRANGER, "running")
        self.deploy(node, BY_STRANGER, "running", "active")
        self.attach_resources(node, BY_STRANGER, {STRANGER})
        self.allocate(node, BY_STRANGER)

    def remote_iso(self) -> None:
        node = self.provide(self.enroll_redfish("remote-iso"))
        self.deploy_ramdisk(node, boot_iso=self.signed(BY_OWNER, "boot ISO", "/files/iso"))

    def remote_kernel(self) -> None:
        node = self.provide(self.enroll_redfish("remote-kernel"))
        files = {part: self.signed(BY_OWNER, part, f"/files/{part}") for part in ("kernel", "ramdisk")}
        arguments = f"quiet root=live:{self.url(BY_OWNER, 'kernel arguments')} ro"
        self.deploy_ramdisk(node, kernel_arguments=arguments, **files)

    def served_iso(self) -> None:
        """The conductor serves this deployment's ISO and config drive."""
        node = self.provide(self.enroll_redfish("served-iso"))
        drive = self.config_drive(BY_OWNER, "served")
        self.deploy_ramdisk(node, boot_iso=f"file://{self.audit.cluster.dir}/files/live.iso", config_drive=drive)

    def awaiting_boot(self) -> None:
        """A `direct` deployment waits for its system's boot report."""
        node = self.provide(self.enroll("awaiting-boot"))
        deployment = self.deployment(BY_OWNER, "booting") | {"boot_timeout_seconds": 1800}
        self.client.must(OWNER, "DeployNode", node=node, deployment=deployment)
        self.audit.wait_for(node, "the last step", lambda it: "started_at" in it["plan"]["steps"][-1])

    def retrying(self) -> None:
        """The image's server drops every connection, so the errors are those of the HTTP client."""
        node = self.provide(self.enroll("retrying"))
        image = {"source": self.signed(BY_OWNER, "unreachable image", "/drop/image"), "checksum": "0" * 64}
        self.client.must(OWNER, "DeployNode", node=node, deployment={"image": image})

    def redfish(self) -> None:
        destination = self.audit.url("destination of a BMC's subscription", "/events", policy.OWNER_REDACTED, ())
        self.audit.origin.subscription["Destination"] = destination
        self.enroll_redfish("redfish", lessee=LESSEE)

    def printing_step(self) -> None:
        """A plug-in has printed its arguments. The next step fails, so that a support bundle has the log."""
        node = self.provide(self.enroll("printing-step", lessee=LESSEE))
        args = {"password": self.audit.secret("password that a step prints"), "url": self.url(BY_LESSEE, "printed URL")}
        steps: list[Json] = [
            {"step": "print", "priority": 55, "args": args},
            {"step": "fail", "priority": 50, "args": {"url": self.url(BY_LESSEE, "URL in a step's error")}},
        ]
        self.deploy(node, BY_LESSEE, "printing", "deploy failed", steps)

    def refusing_bmc(self) -> None:
        """The BMC has refused an ISO, with its password and the ISO's URL in the response."""
        node = self.provide(self.enroll_redfish(REFUSING, lessee=LESSEE))
        deployment = {"deploy_interface": "ramdisk", "boot_iso": self.signed(BY_LESSEE, "refused ISO", "/files/iso")}
        self.client.must(LESSEE, "DeployNode", node=node, deployment=deployment)
        self.audit.settle(node, "deploy failed")

    def spares(self) -> None:
        """Nodes that an allocation could take. Only one belongs to a project."""
        self.provide(self.enroll("unowned", owner=None, resource_class=RESOURCE_CLASS))
        self.provide(self.enroll("spare", resource_class=RESOURCE_CLASS))

    def site_wide(self) -> None:
        image = {
            "source": self.signed(BY_SITE, "prepared image", "/files/prepared"),
            "checksum": self.signed(BY_SITE, "prepared image's checksum file", "/sums/prepared"),
        }
        self.client.must(ADMIN, "PrepareImage", image=image, name="prepared")
        for name, path in ("signed-bmc", SYSTEMS), ("signed-bmc-without-scheme", "/other"):
            # The core compares the addresses of BMCs, so they are not sealed.
            address = self.audit.signed(f"address of {name}", path, policy.unsealed(BY_SITE.redacted), OPERATORS)
            info = {"redfish_address": address if path == SYSTEMS else address.partition("://")[2]}
            self.client.must(ADMIN, "CreateNode", name=name, spec={"driver": "redfish", "driver_info": info})
        # The address is not valid, so the node's error quotes it.
        self.client.must(ADMIN, "ManageNode", node=name)
        self.audit.wait_for(name, "the error", lambda it: it.get("last_error"))
        spec = {
            "description": f"see {self.link(BY_SITE, 'chassis description')}",
            "extra": self.extra(BY_SITE, "chassis"),
        }
        self.shared.append({"chassis": self.client.must(ADMIN, "CreateChassis", spec=spec)["metadata"]["id"]})
        for kind in "deploy_template", "runbook":
            password = self.audit.markers.new(f"{kind}'s step password", policy.MASKED, ONLY_ADMIN)
            args = {"password": password, "url": self.url(BY_SITE, f"{kind}'s step")}
            template: Json = {"kind": kind, "name": TRAIT, "extra": self.extra(BY_SITE, kind)}
            template["steps"] = [{"interface": "deploy", "step": "record", "priority": 50, "args": args}]
            created = self.client.must(ADMIN, "CreateTemplate", spec=template)
            self.shared.append({"template": created["metadata"]["id"], "kind": kind})
        self.site_settings()

    def site_settings(self) -> None:
        kind = policy.unsealed(policy.SITE_REDACTED)
        parameters = f"source={self.audit.url('kernel parameters', '/files/x', kind, ONLY_ADMIN)}"
        self.client.must(ADMIN, "UpdateSiteSettings", set={"agent.kernel_append_params": parameters})

    def inspection_rules(self) -> None:
        """No node meets the conditions of these rules."""
        condition = {"field": "node.description", "op": "eq", "value": self.link(BY_SITE, "rule's condition")}
        action = {"op": "set", "field": "extra.source", "value": self.link(BY_SITE, "rule's action")}
        spec = {"name": "planted", "conditions": [condition], "actions": [action]}
        self.shared.append({"rule": self.client.must(ADMIN, "CreateInspectionRule", spec=spec)["metadata"]["id"]})
        ironic = {"op": "set-attribute", "args": ["/extra/source", self.link(BY_SITE, "rule in Ironic's syntax")]}
        rule = {"conditions": [{"op": "eq", "args": ["{node.name}", "none"]}], "actions": [ironic]}
        response = self.client.rest(ADMIN, "POST", "/v1/inspection_rules", rule)
        check(response.is_ok, f"cannot create a rule: {response.content!r}")
        self.shared.append({"rule": response.json()["uuid"]})

    # Values with markers

    def private(self, by: Author, place: str) -> str:
        return self.audit.markers.new(f"{by.name} {place}", by.private, by.private_seen_by)

    def redacted(self, by: Author, place: str) -> str:
        return self.audit.markers.new(f"{by.name} {place}", by.redacted, by.redacted_seen_by)

    def signed(self, by: Author, place: str, path: str) -> str:
        """For fields that refuse a login. The sweep's invalid requests cover those refusals."""
        return self.audit.signed(f"{by.name} {place}", path, by.redacted, by.redacted_seen_by)

    def url(self, by: Author, place: str, path: str = "/files/other") -> str:
        return self.audit.url(f"{by.name} {place}", path, by.redacted, by.redacted_seen_by)

    def link(self, by: Author, place: str) -> str:
        """Returns a URL for free text, which is not sealed."""
        return self.audit.url(f"{by.name} {place}", "/files/other", policy.unsealed(by.redacted), by.redacted_seen_by)

    def extra(self, by: Author, place: str) -> Json:
        return {"note": self.private(by, f"{place} extra"), "links": [{"to": self.link(by, f"{place} extra")}]}

    def config_drive(self, by: Author, place: str) -> Json:
        def marker(part: str) -> str:
            return self.redacted(by, f"{place} config drive: {part}")

        return {
            "user_data": _base64(f"#cloud-config\npassword: {marker('user data')}\n".encode()),
            "meta_data": {"admin_pass": marker("meta data"), "meta": {"note": marker("nested meta data")}},
            "vendor_data": {"licence": marker("vendor data")},
            "network_data": {"links": [], "networks": [], "note": self.private(by, f"{place} network data")},
            "files": [{"paths": ["openstack/content/0000"], "content": _base64(marker("file").encode())}],
        }

    def deployment(self, by: Author, place: str, steps: Iterable[Json] = ()) -> Json:
        name = self.private(by, f"{place} image's path")
        args = {
            "password": self.audit.secret(f"{by.name} {place} step password"),
            "nested": {"logins": [{"api_token": self.audit.secret(f"{by.name} {place} step's nested token")}]},
            "url": self.url(by, f"{place} step argument"),
        }
        return {
            "image": {
                "source": self.signed(by, f"{place} image", f"/files/{name}"),
                "checksum": self.signed(by, f"{place} checksum file", f"/sums/{name}"),
            },
            "config_drive": self.config_drive(by, place),
            "deploy_steps": [{"step": "record", "priority": 65, "args": args}, *steps],
        }

    # Operations

    def enroll(
        self,
        name: str,
        owner: Role | None = OWNER,
        lessee: Role | None = None,
        is_complete: bool = False,
        **spec: object,
    ) -> str:
        """Creates a manageable node, and returns its id. `is_complete` adds markers to all its fields."""
        projects = {role for role in (owner, lessee) if role}
        info: Json = {"disk_bytes": 128 << 20}
        if is_complete:
            by, shown = (BY_OWNER, BY_LESSOR) if owner is OWNER else (BY_STRANGER, BY_STRANGER)
            keys = "redfish_password", "ipmi_password", "ipmi_hex_kg_key", "agent_api_token", "snmp_credential"
            info |= {key: self.audit.secret(f"{by.name} driver_info.{key}") for key in keys}
            info["agent_logins"] = [{"passwd": self.audit.secret(f"{by.name} nested secret of driver_info")}]
            info["ipmi_username"] = self.private(by, "driver_info.ipmi_username")
            info["agent_mirror"] = self.url(by, "driver_info.agent_mirror")
            for key in "deploy_iso", "deploy_kernel", "deploy_ramdisk":
                info[key] = self.signed(by, f"driver_info.{key}", f"/files/{key}")
            spec["properties"] = {"manual": self.link(shown, "properties")}
            spec["extra"] = self.extra(shown, "node")
            spec["description"] = f"see <{self.link(shown, 'description')}>."
        spec = {"driver": "fake", "driver_info": info, "automated_clean": False, **spec}
        spec |= {key: self.audit.projects[role] for key, role in (("owner", owner), ("lessee", lessee)) if role}
        created = self.client.must(ADMIN, "CreateNode", name=name, spec=spec, port_addresses=[self.mac_address()])
        node: str = created["metadata"]["id"]
        self.nodes[name] = Resource("node", [node, name], projects)
        self.resources.append(self.nodes[name])
        self.client.must(ADMIN, "ManageNode", node=node)
        self.audit.settle(node, "manageable")
        return node

    def enroll_redfish(self, name: str, lessee: Role | None = None) -> str:
        info = {
            "redfish_address": self.audit.origin.url(f"{SYSTEMS}/{name}"),
            "redfish_auth_type": "basic",
            "redfish_username": self.private(BY_OWNER, "BMC user name"),
            "redfish_password": self.bmc_password,
        }
        return self.enroll(name, lessee=lessee, driver="redfish", driver_info=info)

    def mac_address(self) -> str:
        return f"52:54:00:00:00:{next(self._numbers):02x}"

    def resource(self, node: str) -> Resource:
        return next(it for it in self.resources if it.references[0] == node)

    def wait(self, node: str, state: str) -> Json:
        status = self.audit.settle(node, state)
        self.remember_revision(node)
        return status

    def remember_revision(self, node: str) -> None:
        self.resource(node).revisions.append(self.client.must(ADMIN, "GetStatus")["revision"])

    def provide(self, node: str) -> str:
        self.client.must(ADMIN, "ProvideNode", node=node)
        self.audit.settle(node, "available")
        return node

    def update(self, node: str, role: Role, **spec: object) -> None:
        mask = [f"spec.{key}" for key in spec]
        self.client.must(role, "UpdateNode", node=node, spec=spec, update_mask=mask)

    def lease(self, node: str) -> None:
        self.update(node, ADMIN, lessee=self.audit.projects[LESSEE])
        self.resource(node).projects = {OWNER, LESSEE}
        self.remember_revision(node)

    def set_instance_info(self, node: str, by: Author, place: str) -> None:
        place += " instance_info"
        # A real volume is not needed, because no deployment reads this one.
        volume = _base64(gzip.compress(self.audit.secret(f"{by.name} {place}: config drive").encode()))
        info = {
            "image_source": self.url(by, f"{place}.image_source"),
            "ks_template": self.url(by, f"{place}.ks_template"),
            "image_pull_secret": _base64(f"user:{self.audit.secret(f'{by.name} {place}: pull secret')}".encode()),
            "database": {"password": self.audit.secret(f"{by.name} {place}: nested password")},
            "display_name": self.private(by, f"{place}.display_name"),
            "configdrive": volume,
        }
        self.update(node, by.role, instance_info=info, instance_name=self.private(by, f"{place}: instance name"))

    def deploy(self, node: str, by: Author, place: str, state: str, steps: Iterable[Json] = ()) -> None:
        self.client.must(by.role, "DeployNode", node=node, deployment=self.deployment(by, place, steps))
        self.wait(node, state)

    def deploy_image(self, node: str, role: Role, source: str, state: str, digest: str = "0" * 64, **more: str) -> None:
        deployment = {"image": {"source": source, "checksum": digest}, **more}
        self.client.must(role, "DeployNode", node=node, deployment=deployment)
        self.wait(node, state)

    def deploy_ramdisk(self, node: str, **deployment: object) -> None:
        self.client.must(OWNER, "DeployNode", node=node, deployment={"deploy_interface": "ramdisk", **deployment})
        self.audit.settle(node, "active")

    def attach_media(self, node: str, by: Author) -> None:
        url = self.signed(by, "virtual media", f"/files/{self.private(by, 'virtual media path')}")
        self.client.must(by.role, "SetNodeVirtualMedia", node=node, image_url=url)
        self.wait(node, "active")

    def attach_resources(self, node: str, by: Author, projects: set[Role]) -> None:
        def create(kind: str, method: str, names: list[str], **spec: object) -> None:
            created = self.client.must(ADMIN, method, node=node, spec=spec | {"extra": self.extra(by, kind)})
            self.resources.append(Resource(kind, [created["metadata"]["id"], *names], projects))

        name, address = self.private(by, "port name"), self.mac_address()
        link = {"switch_id": address, "port_id": "1", "switch_info": self.link(by, "port's switch")}
        create("port", "CreatePort", [name, address], name=name, address=address, local_link_connection=link)
        name, properties = self.private(by, "port group name"), {"manual": self.link(by, "port group properties")}
        create("portgroup", "CreatePortgroup", [name], name=name, properties=properties)
        create("connector", "CreateVolumeConnector", [], type="iqn", connector_id=self.private(by, "connector id"))
        properties = {
            "auth_password": self.audit.secret(f"{by.name} volume target's password"),
            "portal": self.link(by, "volume target properties"),
        }
        volume = self.private(by, "volume id")
        create("target", "CreateVolumeTarget", [], volume_type="iscsi", volume_id=volume, properties=properties)

    def allocate(self, node: str, by: Author) -> None:
        """An allocation is its project's alone: not even the node's owner sees it."""
        own = {by.role, Role.LESSEE_READER} if by.role is LESSEE else {by.role}
        kinds = policy.redacted(by.role), policy.private(*own)
        by = Author(by.name, by.role, *kinds, OPERATORS | {by.role}, STAFF | own)
        name = self.private(by, "allocation name")
        spec = {"owner": self.audit.projects[by.role], "extra": self.extra(by, "allocation")}
        created = self.client.must(ADMIN, "CreateAllocation", name=name, node=node, spec=spec)
        self.resources.append(Resource("allocation", [created["metadata"]["id"], name], {by.role}))


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()

"""One scenario on one vendor's machines: its runbook, and the verdict."""

from dataclasses import dataclass, field
from itertools import pairwise

from tests.testbed.redfish import Json

from .firmware import INITIAL_SETTINGS
from .images import Image, Kind, Mirror
from .model import Model
from .scenarios import SETTING, SHUTDOWN_LIMIT_SECONDS, WANTED_SETTINGS, Scenario


@dataclass
class Trial:
    # Of its rollout, and of its rack.
    name: str
    scenario: Scenario
    vendor: type[Model]
    # By the name of the node.
    machines: dict[str, Model]
    problems: list[str] = field(default_factory=list)
    # When its rollout was first seen to have ended, by `time.monotonic`.
    ended_at: float | None = None
    has_succeeded: bool = False

    @property
    def runbook(self) -> str:
        return f"CUSTOM_{self.name.upper().replace('-', '_')}"

    def steps(self, mirror: Mirror) -> list[Json]:
        images = []
        for kind in self.scenario.images:
            component = self.vendor.components[kind]
            name = self.scenario.card_name if self.scenario.card_name and kind is Kind.CARD else component.name
            images.append({"component": name, "version": component.new, "url": mirror.url(Image(kind, component.new))})
        settings = [{"name": name, "value": value} for name, value in WANTED_SETTINGS.items()]
        steps: list[Json] = []
        if images:
            steps.append({"step": "firmware.update", "args": {"settings": images}, "priority": 20})
        if self.scenario.has_settings:
            priority = 30 if self.scenario.settings_go_first else 10
            steps.append({"step": "bios.apply_configuration", "args": {"settings": settings}, "priority": priority})
        return steps

    def expect(self, found: object, expected: object, subject: str) -> None:
        if found != expected:
            self.problems.append(f"{subject}: expected {expected}, found {found}")

    def judge(self) -> None:
        """Compares the machines with the scenario, unless a failed turn explains the differences."""
        for name, model in self.machines.items():
            with model.timeline.lock:
                self.problems += [f"{name}: {fault}" for fault in model.faults]
                if self.has_succeeded:
                    self._judge_firmware(name, model)
                    self._judge_power(name, model)
        changed = [(model.changes[0][0], name) for name, model in self.machines.items() if model.changes]
        for (_, earlier), (began_at, later) in pairwise(sorted(changed)):
            host = self.machines[earlier].host
            if not host.is_up() or began_at < host.booted_at:
                self.problems.append(f"the turn of {later} began before {earlier} had booted")

    def report(self) -> str:
        """The problems, and the requests that led to them."""
        lines = [f"{self.vendor.name}, {self.scenario.name}:", *(f"  {problem}" for problem in self.problems)]
        start = min((model.changes[0][0] for model in self.machines.values() if model.changes), default=0)
        for name, model in self.machines.items():
            lines += [f"    {name} {at - start:5.1f} s  {change}" for at, change in model.changes[:20]]
        return "\n".join(lines)

    def _judge_firmware(self, name: str, model: Model) -> None:
        scenario = self.scenario
        flashes = {str(kind): count for kind, count in model.flashes.items()}
        self.expect(flashes, dict.fromkeys(map(str, scenario.images), 1), f"flashes of {name}")
        for part in model.parts:
            component = model.components[part.kind]
            wanted = component.new if part.kind in scenario.images else component.old
            self.expect(part.version, wanted, f"{part.kind} {part.slot}".rstrip() + f" of {name}")
        settings = INITIAL_SETTINGS | (WANTED_SETTINGS if scenario.has_settings else {})
        self.expect(model.settings, settings, f"settings of {name}")
        self.expect(model.settings | model.pending_settings, model.settings, f"settings of {name} at its next start")
        self.expect(sorted(model.sent_settings), [SETTING] * scenario.has_settings, f"settings sent to {name}")

    def _judge_power(self, name: str, model: Model) -> None:
        host, cost = model.host, self.scenario.costs[self.vendor]
        self.expect(host.cost, cost, f"the cost of {name}")
        if not host.is_up() or (self.ended_at and self.ended_at < host.booted_at):
            self.problems.append(f"{name} had not booted at the end of the rollout")
        # The conductor's clock starts a moment before its request arrives.
        if cost.cuts and host.cut_at - min(host.shutdown_requests, default=host.cut_at) < SHUTDOWN_LIMIT_SECONDS - 1:
            self.problems.append(f"{name} did not get {SHUTDOWN_LIMIT_SECONDS} s to shut down")

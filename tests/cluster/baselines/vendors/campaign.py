"""Many trials that run at once in one cluster, each as a rollout of its own."""

import json
import time
from collections.abc import Callable, Sequence
from itertools import count

from tests.peers.ironic.counting_bmc import PASSWORD, USER
from tests.testbed.cluster import Cluster

from .images import Mirror
from .model import Model
from .scenarios import Scenario
from .trial import Trial

# Each look at the rollouts starts an unoptimised program.
POLL_SECONDS = 0.5
# The limits for reaching the moment of a kill, and for the end of the rollouts.
MOMENT_SECONDS, END_SECONDS = 90, 200


class Campaign:
    """One conductor runs all nodes. The other starts when that one is killed."""

    def __init__(self, cluster: Cluster, scenarios: Sequence[Scenario]) -> None:
        self.cluster = cluster
        self._mirror = Mirror(cluster)
        self._killed_member = ""
        self.trials: list[Trial] = []
        numbers = count(1)
        for index, scenario in enumerate(scenarios):
            for vendor in scenario.costs:
                name, machines = f"{vendor.name.lower()}-{index}", {}
                for place in range(scenario.machines):
                    machines[f"{name}-n{place}"] = model = vendor(cluster, self._mirror, next(numbers))
                    scenario.prepare(model, place)
                self.trials.append(Trial(name, scenario, vendor, machines))
        self.machines = {name: model for trial in self.trials for name, model in trial.machines.items()}

    def launch(self) -> None:
        """Starts the cluster, and adopts the machines with their runbooks as baselines."""
        # On a busy host, only a killed conductor may lose its lease.
        self.cluster.start_all(api={"conductor_lease_milliseconds": 10_000})
        self.cluster.stop(self.cluster.conductors[1])
        for trial in self.trials:
            self.cluster.cli("runbook", "create", trial.runbook, "--steps", json.dumps(trial.steps(self._mirror)))
            for name, model in trial.machines.items():
                info = {"redfish_address": model.url, "redfish_username": USER, "redfish_password": PASSWORD}
                limits = {"boot_seconds": model.boot_seconds, "bmc_apply_timeout": 30, **trial.scenario.driver_info}
                options = [f"--driver-info={key}={value}" for key, value in {**info, **limits}.items()]
                options += [f"--trait={trial.runbook}", f"--extra=rack={trial.name}", "--automated-clean=false"]
                self.cluster.cli("node", "create", f"--name={name}", "--driver=redfish", *options)
        self.cluster.cli(
            "cluster", "settings", f"firmware.baselines={','.join(trial.runbook for trial in self.trials)}"
        )
        self.cluster.cli("node", "manage", *self.machines, "--wait")
        self.cluster.cli("node", "adopt", *self.machines, "--deploy-interface=noop", "--wait")

    def roll_out(self) -> None:
        for trial in self.trials:
            # A canary would keep the machines of a rack apart even without the limit.
            options = [f"--name={trial.name}", f"--runbook={trial.runbook}", "--canary=0", "--max-per=extra.rack=1"]
            self.cluster.cli("rollout", "apply", *trial.machines, *options)

    def wait_for_each(self, condition: Callable[[Model], object], what: str) -> None:
        """Waits until `condition` holds for the machines of every rollout that runs. The others get a problem."""

        def missing() -> list[Trial]:
            return [trial for trial in self.trials if not all(map(condition, trial.machines.values()))]

        self._watch(lambda: all(trial.ended_at for trial in missing()), MOMENT_SECONDS)
        for trial in missing():
            trial.problems.append(f"did not reach {what}")

    def crash_leader_and_conductor(self) -> None:
        """Sends SIGKILL to both."""
        self._killed_member = self.cluster.leader()
        self.cluster.crash(self.cluster.conductors[0])
        self.cluster.crash(self._killed_member)

    def start_successors(self) -> None:
        """Starts the killed member, and the other conductor. That one gets the nodes once the lease has run out."""
        self.cluster.start_again(self._killed_member, self.cluster.programs)
        self.cluster.start_again(self.cluster.conductors[1], self.cluster.programs)

    def finish(self) -> None:
        """Waits for the end of the rollouts, and checks that every node has succeeded."""
        self._watch(lambda: all(trial.ended_at for trial in self.trials), END_SECONDS)
        for trial in self.trials:
            status = self.cluster.json("rollout", "status", trial.name)["status"]
            trial.has_succeeded = all(node["state"] == "succeeded" for node in status["nodes"])
            trial.expect(status["state"], "completed", "the rollout")
            for node in status["nodes"]:
                trial.expect(node["state"], "succeeded", f"the turn of {node['name']} ({node.get('reason', '')})")

    def expect_drift(self, expected: str, when: str) -> None:
        groups = [
            group for model in self.cluster.json("firmware", "status")["models"] for group in model.get("groups", [])
        ]
        drift = {node: group["drift"] for group in groups for node in group["nodes"]}
        for trial in self.trials:
            for name in trial.machines:
                trial.expect(drift.get(name), expected, f"the drift of {name} {when}")

    def _watch(self, is_done: Callable[[], bool], seconds: float) -> None:
        """Notes the end of each rollout until `is_done`. After a timeout, the caller judges what there is."""
        deadline = time.monotonic() + seconds

        def poll() -> bool:
            time.sleep(POLL_SECONDS)
            states = {it["metadata"]["name"]: it["status"]["state"] for it in self.cluster.json("rollout", "list")}
            for trial in self.trials:
                if not trial.ended_at and states[trial.name] != "running":
                    trial.ended_at = time.monotonic()
            return is_done() or time.monotonic() > deadline

        self.cluster.wait_until(poll, "the list of rollouts")

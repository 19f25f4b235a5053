"""The cases. Each runs its scenarios on all their vendors at once, in one cluster."""

from collections.abc import Callable, Sequence

from tests.testbed.checks import check

from . import scenarios
from .firmware import Stage
from .fleet import Fleet
from .model import Model
from .scenarios import Scenario
from .trial import Trial

# Every trial that has been judged, for the table of restarts.
FINISHED: list[Trial] = []


def run(chosen: Sequence[Scenario], meanwhile: Callable[[Fleet], None] = lambda _: None) -> None:
    with Fleet(chosen) as fleet:
        fleet.launch()
        fleet.expect_drift("different", "before the rollout")
        fleet.roll_out()
        meanwhile(fleet)
        fleet.finish()
        fleet.expect_drift("equal", "after the rollout")
        for trial in fleet.trials:
            trial.judge()
        FINISHED.extend(fleet.trials)
        fleet.check_servers()
        reports = [trial.report() for trial in fleet.trials if trial.problems]
        check(not reports, "\n".join([f"{len(reports)} of {len(fleet.trials)} trials have failed", *reports]))


def vendors_apply_a_baseline_one_machine_at_a_time(_: None) -> None:
    run(scenarios.BASELINE)


def vendors_update_the_bmc_without_a_restart_of_the_server(_: None) -> None:
    run(scenarios.BMC_IMAGES)


def vendors_flash_once_after_a_kill_during_the_write(_: None) -> None:
    """The write goes on until the next conductor has looked at it."""

    def kill(fleet: Fleet) -> None:
        fleet.wait_for_each(lambda model: model.tasks_in(Stage.WRITING), "the write")
        fleet.crash_leader_and_conductor()
        known = {model: len(model.requests) for model in fleet.machines.values()}
        fleet.start_successors()

        def was_examined(model: Model) -> bool:
            paths = [request.path for request in model.requests[known[model] :]]
            model.holds_writes &= not any("Task" in it or "Job" in it or "UpdateService" in it for it in paths)
            return not model.holds_writes

        fleet.wait_for_each(was_examined, "the next conductor's look at the update")

    run(scenarios.KILLS_DURING_WRITE, kill)


def vendors_flash_once_after_a_kill_before_the_response(_: None) -> None:
    """The BMC has done all that it does by itself, and no conductor has ever seen its task."""

    def kill(fleet: Fleet) -> None:
        fleet.wait_for_each(lambda model: model.is_withholding and not model.is_busy(), "the withheld response")
        fleet.crash_leader_and_conductor()
        for model in fleet.machines.values():
            model.released.set()
        fleet.start_successors()

    run(scenarios.KILLS_BEFORE_RESPONSE, kill)


def vendors_overcome_obstacles(_: None) -> None:
    run(scenarios.OBSTACLES)


def vendors_have_peculiarities(_: None) -> None:
    run(scenarios.PECULIARITIES)


CASES: list[Callable[[None], None]] = [
    vendors_apply_a_baseline_one_machine_at_a_time,
    vendors_update_the_bmc_without_a_restart_of_the_server,
    vendors_flash_once_after_a_kill_during_the_write,
    vendors_flash_once_after_a_kill_before_the_response,
    vendors_overcome_obstacles,
    vendors_have_peculiarities,
]

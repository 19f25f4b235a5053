"""Each test runs its scenarios on all their vendors at once, in one cluster. `-s` shows the table of restarts."""

import pytest

from tests.testbed.cluster import Cluster

from .vendors import scenarios
from .vendors.campaign import Campaign
from .vendors.firmware import Stage
from .vendors.table import restart_table

pytestmark = pytest.mark.full(shard=7)


@pytest.fixture(scope="module")
def judged():
    trials = []
    yield trials
    print(f"\n{restart_table(trials)}")


@pytest.fixture
def cluster():
    with Cluster(members=3, conductors=2) as cluster:
        yield cluster


@pytest.fixture
def run(cluster, judged):
    def run(chosen, meanwhile=lambda _: None):
        campaign = Campaign(cluster, chosen)
        campaign.launch()
        campaign.expect_drift("different", "before the rollout")
        campaign.roll_out()
        meanwhile(campaign)
        campaign.finish()
        campaign.expect_drift("equal", "after the rollout")
        for trial in campaign.trials:
            trial.judge()
        judged.extend(campaign.trials)
        cluster.check_servers()
        reports = [trial.report() for trial in campaign.trials if trial.problems]
        assert not reports, "\n".join([f"{len(reports)} of {len(campaign.trials)} trials have failed", *reports])

    return run


def test_vendors_apply_a_baseline_one_machine_at_a_time(run):
    run(scenarios.BASELINE)


def test_vendors_update_the_bmc_without_a_restart_of_the_server(run):
    run(scenarios.BMC_IMAGES)


def test_vendors_flash_once_after_a_kill_during_the_write(run):
    """The write goes on until the next conductor has looked at it."""

    def kill(campaign):
        campaign.wait_for_each(lambda model: model.tasks_in(Stage.WRITING), "the write")
        campaign.crash_leader_and_conductor()
        known = {model: len(model.requests) for model in campaign.machines.values()}
        campaign.start_successors()

        def was_examined(model):
            paths = [request.path for request in model.requests[known[model] :]]
            model.holds_writes &= not any("Task" in it or "Job" in it or "UpdateService" in it for it in paths)
            return not model.holds_writes

        campaign.wait_for_each(was_examined, "the next conductor's look at the update")

    run(scenarios.KILLS_DURING_WRITE, kill)


def test_vendors_flash_once_after_a_kill_before_the_response(run):
    """The BMC has done all that it does by itself, and no conductor has ever seen its task."""

    def kill(campaign):
        campaign.wait_for_each(lambda model: model.is_withholding and not model.is_busy(), "the withheld response")
        campaign.crash_leader_and_conductor()
        for model in campaign.machines.values():
            model.released.set()
        campaign.start_successors()

    run(scenarios.KILLS_BEFORE_RESPONSE, kill)


def test_vendors_overcome_obstacles(run):
    run(scenarios.OBSTACLES)


def test_vendors_have_peculiarities(run):
    run(scenarios.PECULIARITIES)

"""An operator sees which servers are free, leased and unfit, and lets a rollout proceed node by node."""

import json
import re

import pytest
from playwright.sync_api import expect

from tests.testbed.redfish import SYSTEM, Bmc, System, collection, link

pytestmark = pytest.mark.full(shard=4)

ROWS = "#list tbody tr"
LAPTOP = {"width": 1440, "height": 900}
SMALL_LAPTOP = {"width": 1366, "height": 650}
PHONE = {"width": 390, "height": 900}
MARKUP = '<b id="injected">Xid 48</b> & <img src="/missing.png">'
RACKS = 12


@pytest.fixture
def dashboard(cluster):
    """Roles need TLS, which `bessemer dev` lacks."""
    cluster.start_all()
    return cluster.url("api/dashboard")


class GpuServer(System):
    def properties(self):
        return {
            "Manufacturer": "Example",
            "Model": "G8",
            "SerialNumber": "SN-4711",
            "MemorySummary": {"TotalSystemMemoryGiB": 2048},
            "Processors": link(f"{SYSTEM}/Processors"),
        }


def gpu_server(cluster):
    """Enrolls and inspects `gpu-1`, whose BMC lists eight GPUs."""
    bmc = Bmc(cluster, GpuServer())
    parts = {"CPU0": {"ProcessorType": "CPU", "Model": "Xeon 8480", "TotalThreads": 112}}
    for slot in range(8):
        parts[f"GPU{slot}"] = {"ProcessorType": "GPU", "Model": "H100", "SerialNumber": f"GPU-SN-{slot}"}
    resources = {f"{SYSTEM}/Processors/{name}": part for name, part in parts.items()}
    bmc.extra |= resources | {f"{SYSTEM}/Processors": collection(*resources)}
    options = ["--driver=redfish", f"--driver-info=redfish_address={bmc.url}", "--inspect-interface=redfish"]
    cluster.cli("node", "create", "--name=gpu-1", "--resource-class=gpu", "--port=02:be:55:01:00:00", *options)
    cluster.cli("node", "manage", "gpu-1", "--wait")
    cluster.cli("node", "inspect", "gpu-1", "--wait")


def populate(cluster):
    """Racks of two available nodes, of which r1's are leased, and `gpu-1` without a rack."""
    for rack in range(1, RACKS + 1):
        for place in 1, 2:
            options = f"--extra=rack=r{rack} --port=02:be:55:00:{rack:02x}:{place:02x} --trait=CUSTOM_R650"
            options += " --driver=fake --resource-class=compute --automated-clean=false"
            cluster.cli("node", "create", f"--name=r{rack}-n{place}", *options.split())
    cluster.cli("node", "manage", "--select=driver=fake", "--wait")
    cluster.cli("node", "provide", "--select=driver=fake", "--wait")
    cluster.cli("allocation", "create", "--name=training", "--owner=physics", "--count=2", "--select=extra.rack=r1")
    gpu_server(cluster)
    step = {"step": "bios.apply_configuration", "args": {"settings": [{"name": "ProcTurboMode", "value": "Disabled"}]}}
    cluster.cli("runbook", "create", "CUSTOM_R650", "--steps", json.dumps([step]))
    cluster.cli("cluster", "settings", "firmware.baselines=CUSTOM_R650")
    cluster.cli("firmware", "refresh", "--select=driver=fake")


def signed_in(browser, token, **options):
    # The authority is the test's own.
    page = browser.page(ignore_https_errors=True, **{"viewport": LAPTOP, **options})
    page.goto("/sign-in")
    page.get_by_label("Token").fill(token)
    page.get_by_role("button", name="Sign in").click()
    page.wait_for_url("/")
    return page


def open_fleet(page):
    page.goto("/")
    page.wait_for_selector("#map[data-shown]")


def row(page, node):
    return page.locator("tbody tr", has=page.get_by_role("link", name=node, exact=True))


def fact(page, title):
    return page.locator(f"dt:text-is('{title}') + dd")


def expect_chips(page, **counts):
    for name, count in counts.items():
        expect(page.locator(f"[data-state={name}] b")).to_have_text(str(count))


def expect_counts(page, key, value, *counts):
    """`counts` are those of the free, leased, unfit and other servers."""
    table = page.get_by_role("region", name=f"Servers by {key}")
    line = table.get_by_role("row").filter(has=page.get_by_role("cell", name=value, exact=True))
    expect(line.get_by_role("cell")).to_have_text([value, *map(str, counts)])


def shape(page, node):
    """The opacity of each pixel of a node's cell, without its colour. The map has the order of the table."""
    index = page.locator(f"{ROWS} a").all_inner_texts().index(node)
    script = """(canvas, index) => {
        const size = 22, columns = Math.floor(canvas.width / size);
        const [x, y] = [index % columns * size, Math.floor(index / columns) * size];
        // Chromium warns of repeated reads from one canvas.
        const copy = new OffscreenCanvas(size, size).getContext("2d");
        copy.drawImage(canvas, -x, -y);
        return [...copy.getImageData(0, 0, size, size).data];
    }"""
    return bytes(page.locator("#cells canvas").evaluate(script, index)[3::4])


def counts(page, cluster):
    open_fleet(page)
    page.evaluate("window.same = true")
    expect_chips(page, free=22, leased=2)
    expect(page.locator("[data-state=unfit]")).to_be_hidden()
    expect_counts(page, "class", "compute", 22, 2, 0, 0)
    expect_counts(page, "class", "gpu", 0, 0, 0, 1)
    expect_counts(page, "rack", "r1", 0, 2, 0, 0)
    expect_counts(page, "rack", "none", 0, 0, 0, 1)
    expect_counts(page, "tenant", "physics", 0, 2, 0, 0)
    racks = page.get_by_role("region", name="Servers by rack").locator(".scroll")
    expect(racks.locator("td:first-child")).to_have_text([*(f"r{it + 1}" for it in range(RACKS)), "none"])
    racks.evaluate("(it) => { it.focus(); it.scrollTop = 60; }")

    cluster.cli("node", "alert", "r2-n1", "--source=dcgm", "Xid 79")
    cluster.cli("node", "alert", "r2-n2", "--source=dcgm", "--severity=warning", "GPU 3 is at 88 °C")
    cluster.cli("allocation", "create", "--name=folding", "--owner=biology", "--count=1", "--select=extra.rack=r3")
    expect_chips(page, free=20, leased=3, unfit=1, attention=2)
    expect_counts(page, "class", "compute", 20, 3, 1, 0)
    expect_counts(page, "rack", "r2", 1, 0, 1, 0)
    expect_counts(page, "tenant", "biology", 0, 1, 0, 0)
    assert racks.evaluate("(it) => it.scrollTop") == 60, "an update has scrolled the table"
    expect(racks).to_be_focused()

    expect(page.locator(ROWS).filter(has=page.locator(".chip", has_text="unfit"))).to_have_text([re.compile("r2-n1")])
    expect(row(page, "r2-n1")).to_contain_text("critical alert from dcgm: Xid 79")
    free, leased, unfit, warned = (shape(page, node) for node in ["r4-n1", "r1-n1", "r2-n1", "r2-n2"])
    assert free == shape(page, "r4-n2") and leased == shape(page, "r1-n2")
    assert len({free, leased, unfit, warned}) == 4, "two kinds of nodes have the same shape"

    for name, count in [("free", 20), ("leased", 3), ("unfit", 1)]:
        page.locator(f"[data-state={name}]").click()
        expect(page.locator(ROWS)).to_have_count(count)
        # The same without scripts.
        assert page.request.get(f"/?state={name}").text().count('name="node"') == count
    page.locator("[data-state='']").click()

    cluster.cli("node", "alert", "r2-n1", "--source=dcgm", "--clear")
    expect_chips(page, free=21, unfit=0)
    expect_counts(page, "rack", "r2", 2, 0, 0, 0)
    expect(row(page, "r2-n1")).not_to_contain_text("unfit")
    assert shape(page, "r2-n1") == free
    assert page.evaluate("window.same"), "the page was loaded again"


def node_page(page, cluster):
    page.goto("/nodes/gpu-1")
    expect(fact(page, "GPUs")).to_have_text("8 × H100")
    expect(fact(page, "Serial number")).to_have_text("SN-4711", ignore_case=True)
    page.get_by_text("Processors, GPUs and memory modules").click()
    expect(page.get_by_role("row", name="GPU7")).to_contain_text("GPU-SN-7")

    cluster.cli("node", "set", "gpu-1", "--lessee=physics")
    cluster.cli("node", "alert", "gpu-1", "--source=dcgm", "Xid 79 on GPU 3")
    cluster.cli("node", "alert", "gpu-1", "--source=cooling", "--severity=warning", "the inlet is at 34 °C")
    head = page.locator("[data-section=head]")
    alerts = ["Critical alert from dcgm: Xid 79 on GPU 3", "Warning from cooling: the inlet is at 34 °C"]
    expect(head.locator(".panel")).to_contain_text(alerts)
    expect(head.locator(".chip")).to_contain_text(["unfit", "leased to physics"])
    expect(fact(page, "Lessee")).to_have_text("physics")

    page.goto("/nodes/r1-n1")
    expect(fact(page, "Lessee")).to_have_text("physics")
    expect(fact(page, "Allocation")).to_contain_text("training-")
    expect(fact(page, "Firmware drift")).to_have_text("different")


def alert_stays_text(page, cluster):
    """Both in a live update and in a page as it is loaded."""
    for node, path, place in [("r5-n1", "/", row(page, "r5-n1")), ("r5-n2", "/nodes/r5-n2", page.locator(".problem"))]:
        page.goto(path)
        cluster.cli("node", "alert", node, "--source=dcgm", MARKUP)
        for _ in range(2):
            expect(place).to_contain_text(MARKUP)
            expect(page.locator("#injected, main img")).to_have_count(0)
            page.reload()
    assert MARKUP not in page.request.get("/").text()


def layouts(browser, token):
    for scheme, viewport in [("light", LAPTOP), ("dark", SMALL_LAPTOP), ("light", PHONE), ("dark", PHONE)]:
        page = signed_in(browser, token, color_scheme=scheme, viewport=viewport)
        for name, path in [("fleet", "/"), ("node", "/nodes/gpu-1"), ("rollout", "/rollouts/bios")]:
            page.goto(path)
            if name == "fleet":
                page.wait_for_selector("#map[data-shown]")
                if viewport != PHONE:
                    expect(page.locator(ROWS).nth(3)).to_be_in_viewport()
            browser.review(page, f"capacity-{name}-{scheme}-{viewport['width']}")
            assert page.evaluate("document.documentElement.scrollWidth") <= viewport["width"], path
        page.context.close()


def release_and_skip(page, reader):
    page.goto("/nodes/r6-n1")
    expect(fact(page, "Rollout")).to_contain_text("bios (CUSTOM_R650): waiting")
    page.goto("/rollouts/bios")
    reader.goto("/rollouts/bios")
    expect(row(reader, "r6-n1")).to_contain_text("waiting")
    expect(reader.locator("main button")).to_have_count(0)
    for action in "Release", "Skip":
        form = page.locator("form", has=page.get_by_role("button", name=f"{action} r6-n1"))
        origin = reader.evaluate("location.origin")
        assert reader.request.post(form.get_attribute("action"), headers={"origin": origin}).status == 403

    page.get_by_role("button", name="Release r6-n1").click()
    expect(row(page, "r6-n1")).to_contain_text("succeeded")
    expect(row(page, "r6-n1").get_by_role("button")).to_have_count(0)
    expect(row(reader, "r6-n1")).to_contain_text("succeeded")
    expect(row(reader, "r6-n2")).to_contain_text("waiting")
    expect(reader.locator("main button")).to_have_count(0)
    page.get_by_role("button", name="Skip r6-n2").click()
    expect(row(page, "r6-n2")).to_contain_text("skipped")
    for node, drift in [("r6-n1", "equal"), ("r6-n2", "different")]:
        page.goto(f"/nodes/{node}")
        expect(fact(page, "Firmware drift")).to_have_text(drift)


def test_capacity(browser, cluster):
    populate(cluster)
    token = cluster.issue_token("ada", "operator")
    page = signed_in(browser, token)
    counts(page, cluster)
    node_page(page, cluster)
    alert_stays_text(page, cluster)
    # A word that is wider than a phone.
    cluster.cli("node", "alert", "gpu-1", "--source=sel", "--severity=warning", f"record {'0f' * 60}")
    cluster.cli("rollout", "apply", "r6-n[1-2]", "--name=bios", "--runbook=CUSTOM_R650", "--wait-for-release")
    layouts(browser, token)
    release_and_skip(page, signed_in(browser, cluster.issue_token("bob", "reader")))
    browser.chromium.close()
    browser.assert_calm()

"""The dashboard of a large fleet. `-s` shows the times."""

import time

import pytest

from .browser import LIMIT_SECONDS
from .fleet import dev_cluster

pytestmark = pytest.mark.full(shard=4)


@pytest.fixture
def nodes(pytestconfig):
    return pytestconfig.option.dashboard_nodes


@pytest.fixture
def dashboard(nodes):
    with dev_cluster(machines=nodes) as cluster:
        yield cluster.url("dashboard")


def test_speed(browser, nodes):
    """First paint, the whole map, and how soon a change is seen, with a large fleet."""
    page = browser.page(viewport={"width": 1440, "height": 900})
    page.goto("/")
    page.wait_for_selector(f"#map[data-shown='{nodes}']")
    figures = page.evaluate("""() => ({
        paint: performance.getEntriesByName("first-contentful-paint")[0]?.startTime ?? NaN,
        whole: performance.now(), draw: Number(document.getElementById("map").dataset.milliseconds) })""")
    page.locator("#search").fill("machine-77")
    link = page.get_by_role("link", name="machine-77", exact=True)
    node = link.get_attribute("href")
    seen = []
    for action in ["maintenance", "end-maintenance"] * 5:
        page.evaluate(
            """([wanted, limit]) => { window.seen = new Promise((resolve, reject) => {
            setTimeout(() => reject(new Error("the page does not show the change")), limit);
            const look = () => {
                const lines = [...document.querySelectorAll("#list tr")];
                const line = lines.find((it) => it.textContent.startsWith("machine-77"));
                if (line && line.textContent.includes("maintenance") === wanted) resolve(Date.now());
                else requestAnimationFrame(look);
            };
            look();
        }); }""",
            [action == "maintenance", LIMIT_SECONDS * 1000],
        )
        time.sleep(0.4)
        asked = time.time()
        answer = page.request.post(f"{node}/{action}", headers={"origin": browser.url}, form={}, max_redirects=0)
        assert answer.status == 303, answer.text()
        seen.append(page.evaluate("window.seen") / 1000 - asked)
    seen.sort()
    print(
        f"{nodes} nodes: first paint {figures['paint']:.0f} ms, whole map by {figures['whole']:.0f} ms, drawn in "
        f"{figures['draw']:.0f} ms; "
        f"a change is seen after {seen[len(seen) // 2] * 1000:.0f} ms, {seen[-1] * 1000:.0f} ms at worst"
    )
    page.context.close()
    browser.assert_calm()

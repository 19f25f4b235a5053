"""Tasks that an operator must be able to finish in the dashboard alone."""

import contextlib
import hashlib
import os
import pathlib
import re
import socket
import ssl
import subprocess
import time

from playwright.sync_api import expect

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me"
STATE = "[data-section=head] .chip"


@contextlib.contextmanager
def self_signed_bmc(directory):
    """Runs sushy-tools with one fake system. Yields its address and its fingerprint."""
    certificate = pathlib.Path(directory, "bmc.pem")
    key = pathlib.Path(directory, "bmc.key")
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bmc"]
    subprocess.run([*request, "-out", certificate, "-keyout", key], check=True, capture_output=True)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = [os.environ["SUSHY_EMULATOR"], "--fake", "-i", "127.0.0.1", "-p", str(port)]
    command += ["--ssl-certificate", certificate, "--ssl-key", key]
    environment = {**os.environ, "TMPDIR": directory}
    process = subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + 60
        while True:
            with contextlib.suppress(OSError):
                pem = ssl.get_server_certificate(("127.0.0.1", port))
                break
            assert time.monotonic() < deadline, "sushy-emulator did not start"
            time.sleep(0.2)
        yield f"127.0.0.1:{port}", hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()
    finally:
        process.kill()
        process.wait()


def search(page, text):
    page.goto("/")
    page.wait_for_selector("#map[data-shown]")
    page.locator("#search").fill(text)
    return page.locator("#list tbody tr")


def enroll_and_delete(browser, fleet):
    page = browser.page(viewport={"width": 1440, "height": 900})
    with self_signed_bmc(fleet.directory.name) as (address, fingerprint):
        page.goto("/enroll")
        page.get_by_label("Name", exact=True).fill("pinned")
        page.get_by_label("BMC address").fill(address)
        page.get_by_label("BMC user name").fill("root")
        page.get_by_label("BMC password").fill("calvin")
        page.get_by_role("button", name="Enroll and verify").click()
        expect(page.get_by_role("alert")).to_contain_text(fingerprint)
        expect(page.get_by_label("BMC password")).to_have_value("calvin")
        assert "pinned" not in fleet.bessemer("node", "list")
        browser.review(page, "certificate")
        page.get_by_role("button", name="Pin and enroll").click()
        expect(page.locator(STATE).first).to_have_text(re.compile("manageable"))
        assert fingerprint in fleet.bessemer("node", "show", "pinned", "-o", "json")

        mac = re.search(r"(\w\w:){5}\w\w", fleet.bessemer("port", "list", "--node", "pinned"))[0]
        for text in [address, mac.upper().replace(":", "-")]:
            expect(search(page, text)).to_have_text([re.compile("pinned")])
            assert ">pinned<" in page.request.get("/", params={"q": text}).text()

        info = f"redfish_address={address}"
        fleet.bessemer("node", "create", "--name", "twin", "--driver", "redfish", "--driver-info", info)
        fleet.bessemer("node", "manage", "twin", "--wait", check=False)
        expect(search(page, "twin").locator(".chip.failed")).to_have_text([re.compile("enroll")])
        page.get_by_role("link", name="Doctor").click()
        expect(page.get_by_text("twin: node pinned has the same BMC")).to_be_visible()
        browser.review(page, "doctor")

        page.goto("/nodes/twin")
        expect(page.locator(".problem > p > code").first).to_have_text("HARDWARE")
        browser.review(page, "failed-node")
        for name in ["twin", "pinned"]:
            page.goto(f"/nodes/{name}")
            page.get_by_role("link", name="Delete…").click()
            page.get_by_role("button", name=f"Delete {name}").click()
            page.wait_for_url("/")
            assert name not in fleet.bessemer("node", "list")
    page.context.close()
    browser.assert_calm()


def deploy_a_selection(browser, fleet):
    for number in [1, 2, 10, 11]:
        port = f"02:be:77:00:00:{number:02}"
        fleet.bessemer("node", "create", "--name", f"lab{number}", "--driver", "fake", "--port", port)
    fleet.each(["lab1", "lab2", "lab10"], "manage", "--wait")
    image = fleet.image.with_name("selected.raw")
    image.write_bytes(fleet.image.read_bytes())

    page = browser.page(viewport={"width": 1440, "height": 900})
    expect(search(page, "lab")).to_have_count(4)
    page.get_by_label("Select all that match").check()
    page.get_by_label("Action for the selected nodes").select_option("provide-and-deploy")
    page.get_by_role("button", name="Continue…").click()
    expect(page.get_by_text("lab1, lab2, lab10", exact=True)).to_be_visible()
    expect(page.get_by_text("lab11 (enroll)")).to_be_visible()
    page.get_by_label("Operating system").select_option(label="Debian 12 (amd64)")
    expect(page.locator("[name=checksum]")).to_have_value(re.compile("bookworm/latest/SHA512SUMS"))
    browser.review(page, "selection")

    page.locator("[name=image]").fill("http://127.0.0.1:1/os.raw")
    page.locator("[name=checksum]").fill("")
    page.get_by_label("SSH public keys").fill(KEY)
    page.get_by_label("Save these keys").check()
    submit = page.get_by_role("button", name="Provide and deploy 3 nodes")
    submit.click()
    expect(page.get_by_role("alert").locator("li")).to_have_text([re.compile("^Checksum is required")])
    expect(page.locator("[name=image]")).to_have_value("http://127.0.0.1:1/os.raw")
    assert "409" in browser.complaints.pop()
    browser.review(page, "selection-refused")
    page.locator("[name=image]").fill(f"file://{image}")
    submit.click()
    page.wait_for_url("/")
    expect(search(page, "selected.raw").locator(".chip.active")).to_have_count(3)

    page.goto("/nodes/lab11/deploy")
    expect(page.get_by_label("SSH public keys")).to_have_value(KEY)
    page.context.close()
    browser.assert_calm()

"""Signs in to the dashboard at Glewlwyd, and uses the tokens for gRPC and REST.

A member allows ten failed sign-ins in a burst. Tests that use `RelyingParty.client` restart it, which resets that
count, so they are placed between the refusals. The last test searches the log of all others.
"""

import base64
import json
from dataclasses import replace

import pytest

from tests.testbed.checks import wait_until
from tests.testbed.cluster import Cluster

from .browser import query, with_query
from .relying_party import CONFIDENTIAL, PUBLIC, TOKEN_COOKIE, RelyingParty

pytestmark = pytest.mark.full(shard=4)

NODE, BMC_PASSWORD = "rack1-u1", "Zq7planted-bmc"
# The exit code of a rejected request.
REJECTED = 2


@pytest.fixture(scope="module")
def party():
    with Cluster() as cluster:
        party = RelyingParty(cluster)
        # Only the creation of the node needs a conductor.
        cluster.start("conductor", image_caches=[])
        # The password puts an event into the history that is masked for readers.
        password = f"--driver-info=redfish_password={BMC_PASSWORD}"
        cluster.cli("node", "create", f"--name={NODE}", "--driver=fake", password)
        cluster.stop("conductor")
        yield party
        cluster.check_servers()


def claims(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def check_refused(party, token, reason):
    assert reason in party.cli_as(token, "node", "list", status=REJECTED)
    party.rest_as(token, "GET", "/v1/nodes", status=401)
    browser = party.browser()
    party.cookies(browser)[TOKEN_COOKIE] = token
    assert "/sign-in" in browser.get(f"{party.dashboard}/").redirect()


def test_sign_in_opens_dashboard(party):
    browser = party.browser()
    party.check_signed_out(browser)
    assert 'href="/sign-in/provider"' in browser.get(f"{party.dashboard}/sign-in").text
    page = party.sign_in("otto").get(f"{party.dashboard}/nodes/{NODE}").expect(200)
    assert NODE in page.text


def test_sign_in_sends_fresh_nonce(party):
    browser = party.browser()
    earlier, url = party.begin_sign_in(browser), party.begin_sign_in(browser)
    nonce = query(url).get("nonce")
    assert nonce and nonce != query(earlier).get("nonce"), f"no fresh nonce: {url}"
    party.finish_sign_in(browser, url, "otto").expect(200)
    assert claims(party.token(browser))["nonce"] == nonce, "the token has another nonce"


def test_confidential_client_sends_only_basic_header(party):
    party.sign_in("otto")
    request = party.provider.proxy.token_requests[-1]
    login = base64.b64encode(f"{CONFIDENTIAL.id}:{CONFIDENTIAL.secret}".encode()).decode()
    assert request.authorization == f"Basic {login}", f"unexpected header: {request.authorization}"
    assert not {"client_id", "client_secret"} & set(request.form), f"the form names the client too: {request.form}"


def test_roles_apply_to_grpc_rest_and_dashboard(party):
    for user in "ada", "otto", "audrey", "rita":
        browser, may_operate = party.sign_in(user), user in ("ada", "otto")
        token = party.token(browser)
        assert NODE in party.cli_as(token, "node", "list")
        party.rest_as(token, "GET", f"/v1/nodes/{NODE}")
        browser.get(f"{party.dashboard}/nodes/{NODE}").expect(200)

        party.cli_as(token, "node", "set", NODE, f"--extra=grpc={user}", status=0 if may_operate else REJECTED)
        patch = [{"op": "add", "path": "/extra/rest", "value": user}]
        party.rest_as(token, "PATCH", f"/v1/nodes/{NODE}", patch, status=200 if may_operate else 403)
        browser.get(f"{party.dashboard}/nodes/{NODE}/edit").expect(200 if may_operate else 403)
        party.cli_as(token, "token", "list", status=0 if user == "ada" else REJECTED)
    extra = party.cluster.rest("GET", f"/v1/nodes/{NODE}")["extra"]
    assert extra == {"grpc": "otto", "rest": "otto"}, f"unexpected changes: {extra}"
    actors = {it["actor"] for it in party.cluster.json("node", "history", NODE)}
    assert {"ada", "otto"} <= actors, f"the history names {actors}"


def test_auditor_verifies_history(party):
    token = party.token(party.sign_in("audrey"))
    # The leader may append an event between the two commands. Each must succeed at every attempt.
    wait_until(
        lambda: party.cli_as(token, "event", "verify") == party.cluster.cli("event", "verify"), "an admin's result", 30
    )
    for verb in "show", "history":
        text = party.cli_as(token, "node", verb, NODE, "-o", "json")
        assert BMC_PASSWORD not in text, f"`node {verb}` shows a password to an auditor"


def test_reader_may_not_verify_history(party):
    error = party.cli_as(party.token(party.sign_in("rita")), "event", "verify", status=REJECTED)
    assert "broken" not in error, f"an intact history is reported as broken: {error}"


def test_sign_in_refuses_other_nonce(party):
    browser = party.browser()
    # The state and the PKCE challenge still match, so the provider issues a valid token.
    url = with_query(party.begin_sign_in(browser), nonce="of-another-sign-in")
    assert "nonce" in party.finish_sign_in(browser, url, "otto").expect(401, 502).text
    party.check_signed_out(browser)


def test_sign_in_refuses_code_of_other_browser(party):
    first, second = party.browser(), party.browser()
    callback = party.provider.authorize(first, party.begin_sign_in(first), "otto")
    state = query(party.begin_sign_in(second))["state"]
    second.get(callback).expect(400)
    # With a matching state, the provider refuses the second browser's PKCE verifier.
    assert "invalid_" in second.get(with_query(callback, state=state)).expect(502).text
    party.check_signed_out(second)


def test_altered_token_is_refused(party):
    token = party.token(party.sign_in("rita"))
    header, _, signature = token.split(".")
    payload = base64.urlsafe_b64encode(json.dumps(claims(token) | {"groups": ["root"]}).encode())
    check_refused(party, f"{header}.{payload.decode().rstrip('=')}.{signature}", "sign")


def test_sign_in_reports_wrong_client_secret(party):
    with party.client(replace(CONFIDENTIAL, secret=f"{CONFIDENTIAL.secret}-old")):
        browser = party.browser()
        page = party.finish_sign_in(browser, party.begin_sign_in(browser), "otto").expect(502)
        assert "unauthorized_client" in page.text
        assert CONFIDENTIAL.secret not in page.text, "the page shows the secret"
        party.check_signed_out(browser)


def test_sign_in_refuses_user_without_role(party):
    browser = party.browser()
    page = party.finish_sign_in(browser, party.begin_sign_in(browser), "gus").expect(401)
    assert "group" in page.text
    party.check_signed_out(browser)
    token = party.provider.proxy.token_requests[-1].id_token
    assert claims(token)["preferred_username"] == "gus", "the provider issued no token for the user"
    check_refused(party, token, "group")


def test_public_client_signs_in(party):
    with party.client(PUBLIC):
        token = party.token(party.sign_in("otto"))
        assert NODE in party.cli_as(token, "node", "list")
    request = party.provider.proxy.token_requests[-1]
    assert request.authorization is None and request.form["client_id"] == PUBLIC.id, f"unexpected {request}"
    # The member is the confidential client again.
    check_refused(party, token, CONFIDENTIAL.id)


def test_log_has_no_secret_or_token(party):
    log = (party.cluster.dir / "api.log").read_text()
    assert "otto" in log
    signatures = [it.id_token.rpartition(".")[2] for it in party.provider.proxy.token_requests if it.id_token]
    for secret in CONFIDENTIAL.secret, *signatures:
        assert secret not in log, f"the member's log has {secret}"

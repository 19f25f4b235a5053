"""Signs in to the dashboard at Glewlwyd, and uses the tokens for gRPC and REST.

The argument is the directory with Debian's unpacked package.
"""

import base64
import json
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.testbed.checks import check, check_contains, run_checks, wait_until

from .browser import query, with_query
from .lab import CONFIDENTIAL, PUBLIC, TOKEN_COOKIE, Lab

NODE, BMC_PASSWORD = "rack1-u1", "Zq7planted-bmc"
# The exit code of a rejected request.
REJECTED = 2


def claims(token: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def sign_in_opens_dashboard(lab: Lab) -> None:
    browser = lab.browser()
    lab.check_signed_out(browser)
    check_contains(browser.get(f"{lab.dashboard}/sign-in").text, 'href="/sign-in/provider"', "the form")
    page = lab.sign_in("otto").get(f"{lab.dashboard}/nodes/{NODE}").expect(200)
    check_contains(page.text, NODE, "the node's page")


def sign_in_sends_fresh_nonce(lab: Lab) -> None:
    browser = lab.browser()
    earlier, url = lab.begin_sign_in(browser), lab.begin_sign_in(browser)
    nonce = query(url).get("nonce")
    check(nonce and nonce != query(earlier).get("nonce"), f"no fresh nonce: {url}")
    lab.finish_sign_in(browser, url, "otto").expect(200)
    check(claims(lab.token(browser))["nonce"] == nonce, "the token has another nonce")


def sign_in_refuses_other_nonce(lab: Lab) -> None:
    browser = lab.browser()
    # The state and the PKCE challenge still match, so the provider issues a valid token.
    url = with_query(lab.begin_sign_in(browser), nonce="of-another-sign-in")
    check_contains(lab.finish_sign_in(browser, url, "otto").expect(401, 502).text, "nonce", "the refusal")
    lab.check_signed_out(browser)


def sign_in_refuses_code_of_other_browser(lab: Lab) -> None:
    first, second = lab.browser(), lab.browser()
    callback = lab.provider.authorize(first, lab.begin_sign_in(first), "otto")
    state = query(lab.begin_sign_in(second))["state"]
    second.get(callback).expect(400)
    # With a matching state, the provider refuses the second browser's PKCE verifier.
    check_contains(second.get(with_query(callback, state=state)).expect(502).text, "invalid_", "the refusal")
    lab.check_signed_out(second)


def sign_in_refuses_user_without_role(lab: Lab) -> None:
    browser = lab.browser()
    page = lab.finish_sign_in(browser, lab.begin_sign_in(browser), "gus").expect(401)
    check_contains(page.text, "group", "the refusal")
    lab.check_signed_out(browser)
    token = lab.provider.proxy.token_requests[-1].id_token
    check(claims(token)["preferred_username"] == "gus", "the provider issued no token for the user")
    check_refused(lab, token, "group")


def confidential_client_sends_only_basic_header(lab: Lab) -> None:
    lab.sign_in("otto")
    request = lab.provider.proxy.token_requests[-1]
    login = base64.b64encode(f"{CONFIDENTIAL.id}:{CONFIDENTIAL.secret}".encode()).decode()
    check(request.authorization == f"Basic {login}", f"unexpected header: {request.authorization}")
    check(not {"client_id", "client_secret"} & set(request.form), f"the form names the client too: {request.form}")


def public_client_signs_in(lab: Lab) -> None:
    with lab.client(PUBLIC):
        token = lab.token(lab.sign_in("otto"))
        check_contains(lab.cli_as(token, "node", "list"), NODE, "the list")
    request = lab.provider.proxy.token_requests[-1]
    check(request.authorization is None and request.form["client_id"] == PUBLIC.id, f"unexpected {request}")
    # The member is the confidential client again.
    check_refused(lab, token, CONFIDENTIAL.id)


def sign_in_reports_wrong_client_secret(lab: Lab) -> None:
    with lab.client(replace(CONFIDENTIAL, secret=f"{CONFIDENTIAL.secret}-old")):
        browser = lab.browser()
        page = lab.finish_sign_in(browser, lab.begin_sign_in(browser), "otto").expect(502)
        check_contains(page.text, "unauthorized_client", "the refusal")
        check(CONFIDENTIAL.secret not in page.text, "the page shows the secret")
        lab.check_signed_out(browser)


def roles_apply_to_grpc_rest_and_dashboard(lab: Lab) -> None:
    for user in "ada", "otto", "audrey", "rita":
        browser, may_operate = lab.sign_in(user), user in ("ada", "otto")
        token = lab.token(browser)
        check_contains(lab.cli_as(token, "node", "list"), NODE, f"the list of {user}")
        lab.rest_as(token, "GET", f"/v1/nodes/{NODE}")
        browser.get(f"{lab.dashboard}/nodes/{NODE}").expect(200)

        lab.cli_as(token, "node", "set", NODE, f"--extra=grpc={user}", status=0 if may_operate else REJECTED)
        patch = [{"op": "add", "path": "/extra/rest", "value": user}]
        lab.rest_as(token, "PATCH", f"/v1/nodes/{NODE}", patch, status=200 if may_operate else 403)
        browser.get(f"{lab.dashboard}/nodes/{NODE}/edit").expect(200 if may_operate else 403)
        lab.cli_as(token, "token", "list", status=0 if user == "ada" else REJECTED)
    extra = lab.rest("GET", f"/v1/nodes/{NODE}")["extra"]
    check(extra == {"grpc": "otto", "rest": "otto"}, f"unexpected changes: {extra}")
    actors = {it["actor"] for it in lab.json("node", "history", NODE)}
    check({"ada", "otto"} <= actors, f"the history names {actors}")


def auditor_verifies_history(lab: Lab) -> None:
    token = lab.token(lab.sign_in("audrey"))
    # The leader may append an event between the two commands. Each must succeed at every attempt.
    wait_until(lambda: lab.cli_as(token, "event", "verify") == lab.cli("event", "verify"), "an admin's result", 30)
    for verb in "show", "history":
        text = lab.cli_as(token, "node", verb, NODE, "-o", "json")
        check(BMC_PASSWORD not in text, f"`node {verb}` shows a password to an auditor")


def reader_may_not_verify_history(lab: Lab) -> None:
    error = lab.cli_as(lab.token(lab.sign_in("rita")), "event", "verify", status=REJECTED)
    check("broken" not in error, f"an intact history is reported as broken: {error}")


def altered_token_is_refused(lab: Lab) -> None:
    token = lab.token(lab.sign_in("rita"))
    header, _, signature = token.split(".")
    payload = base64.urlsafe_b64encode(json.dumps(claims(token) | {"groups": ["root"]}).encode())
    check_refused(lab, f"{header}.{payload.decode().rstrip('=')}.{signature}", "sign")


def check_refused(lab: Lab, token: str, reason: str) -> None:
    check_contains(lab.cli_as(token, "node", "list", status=REJECTED), reason, "the refusal")
    lab.rest_as(token, "GET", "/v1/nodes", status=401)
    browser = lab.browser()
    lab.cookies(browser)[TOKEN_COOKIE] = token
    check_contains(browser.get(f"{lab.dashboard}/").redirect(), "/sign-in", "the redirect")


def log_has_no_secret_or_token(lab: Lab) -> None:
    log = (lab.dir / "api.log").read_text()
    check_contains(log, "otto", "the member's log")
    signatures = [it.id_token.rpartition(".")[2] for it in lab.provider.proxy.token_requests if it.id_token]
    for secret in CONFIDENTIAL.secret, *signatures:
        check(secret not in log, f"the member's log has {secret}")


# A member allows ten failed sign-ins in a burst. Checks that use `Lab.client` restart it, which
# resets that count, so they are placed between the refusals.
CHECKS = [
    sign_in_opens_dashboard,
    sign_in_sends_fresh_nonce,
    confidential_client_sends_only_basic_header,
    roles_apply_to_grpc_rest_and_dashboard,
    auditor_verifies_history,
    reader_may_not_verify_history,
    sign_in_refuses_other_nonce,
    sign_in_refuses_code_of_other_browser,
    altered_token_is_refused,
    sign_in_reports_wrong_client_secret,
    sign_in_refuses_user_without_role,
    public_client_signs_in,
    log_has_no_secret_or_token,
]


def main() -> None:
    with Lab() as lab:
        lab.launch(Path(sys.argv[1]))
        lab.start("conductor", image_caches=[])
        # The password puts an event into the history that is masked for readers.
        lab.cli("node", "create", f"--name={NODE}", "--driver=fake", f"--driver-info=redfish_password={BMC_PASSWORD}")
        # Only the creation needs a conductor.
        lab.stop("conductor")
        run_checks(CHECKS, lab)
        lab.check_servers()


if __name__ == "__main__":
    main()

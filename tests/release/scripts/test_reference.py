"""The generated references are current, list shared entries once, and lose none."""

import pytest

from scripts.reference import cli, configuration, events
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

WAIT = ("--wait", "Wait.")
TIMEOUT = ("--timeout <DURATION>", "Timeout.")
GROUPS = {"Waiting": ("on", "off")}

HELP = """\
Boot the ramdisk

Usage: bessemer node rescue [OPTIONS] --password-file <FILE> <--on <URL>|--off> <NODE> <MODE>

Repair commands:
  disk             Repair a disk, with a description that is
  wrapped
  everything-other Repair the rest

Arguments:
  <NODE>
          Name or id

  <MODE>
          Boot mode

          [possible values: bios, uefi]

Options:
      --password-file <FILE>
          File with the
          password

          [env: BESSEMER_PASSWORD_FILE]

      --kexec <true|false>
          Use kexec

          [possible values: true, false]

Global options:
      --api <URL>
          URL of a member
"""


def command(name, *rows):
    return cli.Command(["bessemer", name], "About.", "", list(rows), [])


def sections(blocks):
    """Maps each heading to the text below it."""
    parts = ("\n" + "\n".join(blocks)).split("\n#")[1:]
    return {heading.lstrip("# "): text for heading, _, text in (part.partition("\n") for part in parts)}


def test_pages_are_current():
    run(REPOSITORY / "scripts/generate-reference", "--check")


def test_parse_keeps_all_that_the_usage_line_shows():
    parsed = cli.parse(["bessemer", "node", "rescue"], HELP)
    assert parsed.arguments == " <--on <URL>|--off> <NODE> <MODE>"
    expected = [
        ("<MODE>", "Boot mode. Values: bios, uefi."),
        ("--password-file <FILE>", "File with the password. Variable: `BESSEMER_PASSWORD_FILE`. Required."),
        ("--kexec <true|false>", "Use kexec."),
    ]
    assert parsed.rows == expected
    assert parsed.subcommands == ["disk", "everything-other"]


def test_render_lists_a_group_once_and_links_to_it():
    commands = [command("on", WAIT, TIMEOUT), command("off", WAIT, TIMEOUT, ("--force", "Force."))]
    page = sections(cli.render(commands, GROUPS))
    assert page["`bessemer off`"] == "About. Options: [waiting](#waiting).\n- `--force`: Force."
    assert page["Waiting"] == "- `--wait`: Wait.\n- `--timeout <DURATION>`: Timeout."


def test_render_keeps_options_that_differ_from_their_group():
    other = command("drain", ("--wait", "Wait until drained."), TIMEOUT)
    page = sections(cli.render([command("on", WAIT, TIMEOUT), command("off", WAIT, TIMEOUT), other], GROUPS))
    expected = "About.\n- `--wait`: Wait until drained.\n- `--timeout <DURATION>`: Timeout."
    assert page["`bessemer drain`"] == expected


def test_render_rejects_a_group_without_options():
    with pytest.raises(SystemExit, match="share no options for Waiting"):
        list(cli.render([command("on", WAIT), command("off", TIMEOUT)], GROUPS))


def test_render_shares_only_tables_with_equal_defaults():
    def tables(port):
        return [
            configuration.Table("[tls]", "Certificates.", [["`ca_file`", "path", "The CA."]]),
            configuration.Table("[http]", "Server.", [["`port`", f"integer, {port}", "The port."]]),
        ]

    page = "\n".join(configuration.render({"api": tables(80), "cache": tables(81)}))
    assert (page.count("`ca_file`"), page.count("`port`")) == (1, 2)


def test_a_resource_with_further_data_keeps_its_own_table():
    rows = [["`port.created`", "", "`spec`"], ["`port.updated`", "", "`spec`"], ["`port.deleted`", "", ""]]
    assert events.is_plain("port", rows)
    rows[2][2] = "`reason`"
    assert not events.is_plain("port", rows)

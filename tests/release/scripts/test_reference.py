"""The generated references list shared entries once, and lose none."""

import sys
import unittest
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "scripts"))

from reference import cli, configuration, events  # noqa: E402

WAIT = ("--wait", "Wait.")
TIMEOUT = ("--timeout <DURATION>", "Timeout.")
GROUPS = {"Waiting": ("on", "off")}

HELP = """\
Boot the ramdisk

Usage: bessemer node rescue [OPTIONS] --password-file <FILE> <--on <URL>|--off> <NODE> <MODE>

Arguments:
  <NODE>  Name or id
  <MODE>  Boot mode [possible values: bios, uefi]

Options:
      --password-file <FILE>  File with the
                              password
      --kexec <true|false>    Use kexec [possible values: true, false]

Global options:
      --api <URL>  [env: BESSEMER_API]
"""


def command(name, *rows):
    return cli.Command(["bessemer", name], "About.", "", list(rows), [])


def sections(blocks):
    """Maps each heading to the text below it."""
    parts = ("\n" + "\n".join(blocks)).split("\n#")[1:]
    return {heading.lstrip("# "): text for heading, _, text in (part.partition("\n") for part in parts)}


class CommandLine(unittest.TestCase):
    def test_parse_keeps_all_that_the_usage_line_shows(self):
        parsed = cli.parse(["bessemer", "node", "rescue"], HELP)
        self.assertEqual(parsed.arguments, " <--on <URL>|--off> <NODE> <MODE>")
        expected = [
            ("<MODE>", "Boot mode. Values: bios, uefi."),
            ("--password-file <FILE>", "File with the password. Required."),
            ("--kexec <true|false>", "Use kexec."),
        ]
        self.assertEqual(parsed.rows, expected)

    def test_render_lists_a_group_once_and_links_to_it(self):
        commands = [command("on", WAIT, TIMEOUT), command("off", WAIT, TIMEOUT, ("--force", "Force."))]
        page = sections(cli.render(commands, GROUPS))
        self.assertEqual(page["`bessemer off`"], "About. Options: [waiting](#waiting).\n- `--force`: Force.")
        self.assertEqual(page["Waiting"], "- `--wait`: Wait.\n- `--timeout <DURATION>`: Timeout.")

    def test_render_keeps_options_that_differ_from_their_group(self):
        other = command("drain", ("--wait", "Wait until drained."), TIMEOUT)
        page = sections(cli.render([command("on", WAIT, TIMEOUT), command("off", WAIT, TIMEOUT), other], GROUPS))
        expected = "About.\n- `--wait`: Wait until drained.\n- `--timeout <DURATION>`: Timeout."
        self.assertEqual(page["`bessemer drain`"], expected)

    def test_render_rejects_a_group_without_options(self):
        with self.assertRaisesRegex(SystemExit, "share no options for Waiting"):
            list(cli.render([command("on", WAIT), command("off", TIMEOUT)], GROUPS))


class Configuration(unittest.TestCase):
    def test_render_shares_only_tables_with_equal_defaults(self):
        def tables(port):
            return [
                configuration.Table("[tls]", "Certificates.", [["`ca_file`", "path", "The CA."]]),
                configuration.Table("[http]", "Server.", [["`port`", f"integer, {port}", "The port."]]),
            ]

        page = "\n".join(configuration.render({"api": tables(80), "cache": tables(81)}))
        self.assertEqual((page.count("`ca_file`"), page.count("`port`")), (1, 2))


class Events(unittest.TestCase):
    def test_a_resource_with_further_data_keeps_its_own_table(self):
        rows = [["`port.created`", "", "`spec`"], ["`port.updated`", "", "`spec`"], ["`port.deleted`", "", ""]]
        self.assertTrue(events.is_plain("port", rows))
        rows[2][2] = "`reason`"
        self.assertFalse(events.is_plain("port", rows))

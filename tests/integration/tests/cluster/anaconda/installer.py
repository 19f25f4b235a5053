"""A stand-in for Anaconda that fails as it does. Arguments: the kickstart, and the machine's directory.

It runs %pre before it parses the commands. After an error in those it logs and exits, and after a
failed script with --erroronfail it waits for Enter. Neither runs %onerror. The machine has no disks.
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

from pykickstart.constants import KS_SCRIPT_POST, KS_SCRIPT_PRE
from pykickstart.errors import KickstartError
from pykickstart.parser import KickstartParser, Script
from pykickstart.sections import NullSection, PreScriptSection
from pykickstart.version import makeVersion

KICKSTART = sys.argv[1]
TMP = Path(tempfile.mkdtemp(dir=sys.argv[2]))


def log(level: str, message: object) -> None:
    with open(TMP / "anaconda.log", "a") as file:
        print(f"12:00:00,000 {level} kickstart: {message}", file=file)


class PreParser(KickstartParser):  # type: ignore[misc]  # pykickstart has no types.
    def handleCommand(self, lineno: int, args: list[str]) -> None:
        pass

    def setupSections(self) -> None:
        self.registerSection(PreScriptSection(self.handler, dataObj=Script))
        for name in "%post", "%onerror", "%packages":
            self.registerSection(NullSection(self.handler, sectionOpen=name))


def run(scripts: list[Script], kind: int) -> None:
    for script in (it for it in scripts if it.type == kind):
        text = script.script.replace("/tmp/", f"{TMP}/")
        done = subprocess.run(["sh", "-c", text], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        with open(TMP / "program.log", "ab") as file:
            file.write(done.stdout)
        if done.returncode:
            log("ERR", f"Error code {done.returncode} running the kickstart script at line {script.lineno}")
            while script.errorOnFail:
                time.sleep(60)


def main() -> None:
    first = PreParser(makeVersion("RHEL9"))
    first.readKickstart(KICKSTART)
    run(first.handler.scripts, KS_SCRIPT_PRE)
    handler = makeVersion("RHEL9")
    try:
        KickstartParser(handler).readKickstart(KICKSTART)
        for disk in handler.ignoredisk.onlyuse:
            raise KickstartError(f"Disk {disk} given in ignoredisk command does not exist.")
    except KickstartError as error:
        log("ERR", error)
        sys.exit(1)
    log("INF", "Running post-installation scripts")
    run(handler.scripts, KS_SCRIPT_POST)


main()

"""The summary counts a suite as ok only if it ran whole, and passed at its first attempt."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# Times out at its first attempt, and passes at its second.
SLOW_ONCE = '[[ -e $MARK ]] || { touch "$MARK"; return 124; }'


def summary(body, attempts=1):
    """Runs one suite with this body. Returns the exit code and the last two lines."""
    script = f"""
        set -euo pipefail
        source scripts/common.sh
        source scripts/results.sh
        body() {{ {body}; }}
        run_suite example {attempts} body
        summarize
    """
    with tempfile.TemporaryDirectory() as directory:
        environment = {"PATH": os.environ["PATH"], "MARK": f"{directory}/mark"}
        result = subprocess.run(["bash", "-c", script], cwd=ROOT, env=environment, capture_output=True, text=True)
    return result.returncode, "\n".join(result.stdout.splitlines()[-2:])


class Summary(unittest.TestCase):
    def test_each_result_is_counted_as_such(self):
        for body, attempts, code, pattern in (
            ("true", 2, 0, r"^ok +example.*\n.* 1 ok, 0 retried, 0 skipped, 0 failed"),
            (SLOW_ONCE, 2, 0, r"^RETRIED +example.*timed out\n.* 0 ok, 1 retried, 0 skipped, 0 failed"),
            ("skip 'no peer'", 1, 1, r"^SKIPPED +example.*no peer\n.* 0 ok, 0 retried, 1 skipped, 0 failed"),
            (SLOW_ONCE, 1, 1, r"^FAILED +example.*\n.* 0 ok, 0 retried, 0 skipped, 1 failed"),
            ("skip 'no peer'; false", 2, 1, r"^FAILED +example.*\n.* 0 ok, 0 retried, 0 skipped, 1 failed"),
        ):
            with self.subTest(body=body, attempts=attempts):
                status, text = summary(body, attempts)
                self.assertRegex(text, pattern)
                self.assertEqual(status, code)

"""Tests of the Python SDK and of Go generation.

Importing this package makes `bessemer` importable, from the wheel that `wheel` builds.
"""

import os
import sys

from . import wheel

WHEEL = wheel.installed()
sys.path.insert(0, str(WHEEL))
# The command for a program that imports the SDK.
PYTHON = "/usr/bin/env", f"PYTHONPATH={WHEEL}", sys.executable
# The tests fork only to run other programs, which needs none of gRPC's fork handlers.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

"""Searches every response, log and support bundle for planted secrets.

policy.py says who may see each marker. Not covered: the URLs of kickstarts and iPXE.
"""

import os

# The tests fork only to run other programs, which needs none of gRPC's fork handlers.
os.environ |= {"GRPC_ENABLE_FORK_SUPPORT": "0", "GRPC_VERBOSITY": "ERROR"}

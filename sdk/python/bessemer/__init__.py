"""Blocking and asyncio clients for a Bessemer cluster. Messages are in `bessemer.v1`."""

from .async_client import AsyncClient
from .cache import AsyncNodeCache, NodeCache
from .chain import ChainVerifier, Checkpoint, Verified
from .client import Client
from .errors import (
    CannotVerify,
    ClientClosed,
    ConfigurationError,
    DeploymentWarning,
    HistoryBroken,
    HistoryIncomplete,
    NodeFailed,
    OperationFailed,
    Refused,
    TimedOut,
    Unavailable,
    Unreachable,
    VerificationError,
)
from .options import CallOptions, EnvironmentOptions
from .streams import AsyncDuplexStream, AsyncStream, DuplexStream, Stream

__all__ = [
    "AsyncClient",
    "AsyncDuplexStream",
    "AsyncNodeCache",
    "AsyncStream",
    "CallOptions",
    "CannotVerify",
    "ChainVerifier",
    "Checkpoint",
    "Client",
    "ClientClosed",
    "ConfigurationError",
    "DeploymentWarning",
    "DuplexStream",
    "EnvironmentOptions",
    "HistoryBroken",
    "HistoryIncomplete",
    "NodeCache",
    "NodeFailed",
    "OperationFailed",
    "Refused",
    "Stream",
    "TimedOut",
    "Unavailable",
    "Unreachable",
    "VerificationError",
    "Verified",
]

"""Decodes gRPC errors, and classifies them as transient or permanent."""

from dataclasses import dataclass, field
from typing import cast

from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status
from grpc import RpcError, StatusCode

from ..errors import Refused, TimedOut, Unavailable
from .transport import Headers

# These come with UNAVAILABLE, but concern an image's source or a BMC, not the cluster.
_EXTERNAL_REASONS = {"IMAGE_SOURCE_UNREACHABLE", "IMAGE_SOURCE_CHANGED", "CONSOLE_CLOSED"}
# With these, a working member reports another service.
_UPSTREAM_REASONS = {"NO_IMAGE_CACHE", "NO_CONDUCTOR_ONLINE", "CONDUCTOR_UNREACHABLE", "HARDWARE"}
# The codes of a broken connection. A member's own errors always have a reason.
_BROKEN = {StatusCode.UNKNOWN, StatusCode.INTERNAL, StatusCode.CANCELLED}


class UnavailableUntilTimeout(Unavailable, TimedOut):
    """A service has failed for all of a call's `timeout`."""


@dataclass(frozen=True)
class Failure:
    """The error of one attempt."""

    code: StatusCode
    message: str
    info: ErrorInfo = field(default_factory=ErrorInfo)
    retry_seconds: float | None = None
    # Becomes the `__cause__` of the call's error.
    cause: RpcError | None = None

    @property
    def is_transient(self) -> bool:
        if self.code in (StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED):
            return self.info.reason not in _EXTERNAL_REASONS
        return self.retry_seconds is not None or (self.code in _BROKEN and not self.info.reason)

    @property
    def is_of_upstream(self) -> bool:
        reason = self.info.reason
        return self.is_transient and (reason in _UPSTREAM_REASONS or reason.startswith("IMAGE_"))

    def refusal(self, is_timeout: bool = False) -> Refused:
        kind = UnavailableUntilTimeout if is_timeout else Unavailable if self.is_of_upstream else Refused
        return kind(self.code, self.message, self.info.reason, dict(self.info.metadata))


def decode(error: RpcError) -> Failure:
    info, retry = ErrorInfo(), RetryInfo()
    for key, value in cast(Headers, error.trailing_metadata() or ()):
        if key == "grpc-status-details-bin" and isinstance(value, bytes):
            for detail in Status.FromString(value).details:
                # Unpack ignores a detail of another type.
                detail.Unpack(info)
                detail.Unpack(retry)
    delay = retry.retry_delay.ToTimedelta().total_seconds() if retry.HasField("retry_delay") else None
    # The traceback would form a reference cycle, and so keep a dropped stream open.
    return Failure(error.code(), error.details() or error.code().name, info, delay, error.with_traceback(None))

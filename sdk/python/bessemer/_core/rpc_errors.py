"""The errors of blocking streaming RPCs, which are also gRPC's errors."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from types import TracebackType
from typing import Any, NamedTuple

import grpc
from grpc import StatusCode
from typing_extensions import Self

from .. import errors
from . import status as statuses
from .transport import Headers


def _return_self(code: StatusCode) -> StatusCode:
    return code


# `Refused.code` is a value, and `grpc.RpcError.code` is a method. A callable wrapper would fail
# `error.code is StatusCode.NOT_FOUND`, so the enum's members themselves must be callable. This
# affects the whole process, but calling a member was a TypeError before.
StatusCode.__call__ = _return_self  # type: ignore[method-assign, assignment]


class Metadatum(NamedTuple):
    """Replaces gRPC's class, which cannot be pickled."""

    key: str
    value: str | bytes


@dataclass(frozen=True)
class Status:
    code: StatusCode
    details: str = ""
    trailing_metadata: Headers = ()


class CallMethods:
    """The methods of `grpc.Call` and `grpc.Future`. gRPC's streams and errors both have them."""

    _initial_metadata: Headers = ()

    def _wait(self, timeout: float | None = None) -> "StreamError | None":
        """Waits for the end of the call, and returns its error. Raises `FutureTimeoutError`."""
        raise NotImplementedError

    def _status(self) -> Status:
        error = self._wait()
        return error._final_status if error else Status(StatusCode.OK)

    def code(self) -> StatusCode:
        return self._status().code

    def details(self) -> str:
        return self._status().details

    def debug_error_string(self) -> str:
        return str(self._wait() or "")

    def initial_metadata(self) -> Headers:
        return self._initial_metadata

    def trailing_metadata(self) -> tuple[Any, ...]:
        return self._status().trailing_metadata

    def done(self) -> bool:
        try:
            self._wait(0)
        except grpc.FutureTimeoutError:
            return False
        return True

    def is_active(self) -> bool:
        return not self.done()

    def running(self) -> bool:
        return not self.done()

    def cancelled(self) -> bool:
        return self.done() and isinstance(self._wait(), Cancelled)

    def exception(self, timeout: float | None = None) -> grpc.RpcError | None:
        if isinstance(error := self._wait(timeout), Cancelled):
            raise grpc.FutureCancelledError
        return error

    def result(self, timeout: float | None = None) -> None:
        if error := self.exception(timeout):
            raise error

    def traceback(self, timeout: float | None = None) -> TracebackType | None:
        error = self.exception(timeout)
        return error.__traceback__ if error else None

    def add_done_callback(self, fn: Callable[[Self], object]) -> None:
        if not self.add_callback(lambda: fn(self)):
            fn(self)

    # A call that can still be active overrides these three.

    def add_callback(self, callback: Callable[[], object]) -> bool:
        return False

    def cancel(self) -> bool:
        return False

    def time_remaining(self) -> float | None:
        return None


grpc.Call.register(CallMethods)
grpc.Future.register(CallMethods)


class StreamError(CallMethods, grpc.RpcError):
    _final_status: Status

    def _wait(self, timeout: float | None = None) -> "StreamError":
        return self

    def with_status(self, status: Status) -> Self:
        self._final_status = status
        vars(self)["code"] = status.code
        return self


class Cancelled(StreamError):
    """The outcome of a stream that its caller has closed. It is never raised."""


# These have the names of their bases, which programs may print or compare.


class Refused(errors.Refused, StreamError):  # type: ignore[misc]
    pass


class Unreachable(errors.Unreachable, StreamError):
    pass


class Unavailable(errors.Unavailable, StreamError):  # type: ignore[misc]
    pass


class UnavailableUntilTimeout(statuses.UnavailableUntilTimeout, Unavailable):  # type: ignore[misc]
    pass


class TimedOut(errors.TimedOut, StreamError):
    pass


class ClientClosed(errors.ClientClosed, StreamError):
    pass


def convert(error: errors.Refused | errors.Unreachable | errors.ClientClosed) -> StreamError:
    """Returns the same error as a `grpc.RpcError`, with the status of the last attempt."""
    converted: StreamError
    if isinstance(error, errors.Refused):
        kind = Unavailable if isinstance(error, errors.Unavailable) else Refused
        if isinstance(error, errors.TimedOut):
            kind = UnavailableUntilTimeout
        converted, code = kind(error.code, str(error), error.reason, error.metadata), error.code
    elif isinstance(error, errors.TimedOut):
        converted, code = TimedOut(*error.args), StatusCode.DEADLINE_EXCEEDED
    elif isinstance(error, errors.Unreachable):
        converted, code = Unreachable(*error.args), StatusCode.UNAVAILABLE
    else:
        converted, code = ClientClosed(*error.args), StatusCode.CANCELLED
    status = Status(code, str(error))
    if isinstance(cause := error.__cause__, grpc.RpcError) and isinstance(cause, grpc.Call):
        status = Status(cause.code(), cause.details() or "", _copy(cause.trailing_metadata()))
        converted._initial_metadata = _copy(cause.initial_metadata())
    return converted.with_status(status).with_traceback(error.__traceback__)


def _copy(metadata: Iterable[Any] | None) -> Headers:
    return tuple(Metadatum(*pair) for pair in metadata or ())

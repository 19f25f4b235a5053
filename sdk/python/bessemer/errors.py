"""The exceptions and warnings of both clients."""

import grpc

from .v1.node_pb2 import Node
from .v1.operation_pb2 import Operation


class ConfigurationError(ValueError):
    """`from_environment` found no site, or an unusable argument, variable or file."""


class Refused(Exception):
    """The cluster rejected a request.

    `reason` is stable, such as `NODE_NOT_FOUND`. `metadata` has details, such as `field`.
    """

    def __init__(self, code: grpc.StatusCode, message: str, reason: str, metadata: dict[str, str]):
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.metadata = metadata

    @property
    def cause(self) -> str:
        """The stable cause where one reason has several, such as `NODE_ALLOCATED`. May be empty."""
        return self.metadata.get("cause", "")

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.code, str(self), self.reason, self.metadata), vars(self)


class Unreachable(Exception):
    """No member completed the call. A change may still have taken effect."""


class Unavailable(Refused, Unreachable):
    """A member has answered that a service behind it has failed, such as the image caches.

    It is also an `Unreachable`, because the call was retried and may have taken effect.
    """


class TimedOut(Unreachable, TimeoutError):
    """The `timeout` of a call or stream expired."""


class ClientClosed(ValueError):
    """A client or node cache was used after `close`."""


class NodeFailed(Exception):
    """An operation on `node` failed. `node.status.failure_reason` has a plan's stable reason."""

    def __init__(self, node: Node, message: str = ""):
        label, status = node.metadata.name or node.metadata.id, node.status
        super().__init__(f"{label} is `{status.provision_state}`: {message or status.last_error}")
        self.node = node


class OperationFailed(Exception):
    """`operation` has failed, or was aborted or superseded. See its `state` and `reason`."""

    def __init__(self, operation: Operation):
        super().__init__(operation)
        self.operation = operation

    def __str__(self) -> str:
        it = self.operation
        return f"`{it.kind}` of {it.node_name or it.node_id} ended as `{it.state}`: {it.message}"


class VerificationError(Exception):
    """The hash chain was not verified at `revision`. `reason` is stable, such as `GAP`."""

    def __init__(self, reason: str, revision: int, message: str):
        super().__init__(reason, revision, message)
        self.reason = reason
        self.revision = revision

    def __str__(self) -> str:
        return f"revision {self.revision}: {self.args[2]}"


class HistoryBroken(VerificationError):
    """The events contradict their hashes, each other or a checkpoint."""


class HistoryIncomplete(VerificationError):
    """An event or its record is unavailable, so the later ones are not verified."""


class CannotVerify(VerificationError):
    """The caller may not read the complete records. This is no evidence of a broken history."""


class DeploymentWarning(UserWarning):
    """A deployment was accepted, but the node or rollout has an entry in `status.warnings`."""

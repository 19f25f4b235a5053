"""The keyword arguments of every call, and of `from_environment`."""

from collections.abc import Mapping, Sequence
from os import PathLike
from typing import TypeAlias, TypedDict
from uuid import UUID

Metadata: TypeAlias = Mapping[str, str | bytes] | Sequence[tuple[str, str | bytes]]


class CallOptions(TypedDict, total=False):
    """Overrides the client's arguments of the same names. `None` keeps the client's value."""

    timeout: float | None
    """Seconds for the whole call or stream, including retries."""

    metadata: Metadata | None
    """gRPC metadata. A key replaces the same key of the client's metadata."""

    actor: str | None
    """The caller's name in the history, if the cluster does not authenticate callers."""


class EnvironmentOptions(CallOptions, total=False):
    """Like the options of the `bessemer` command, each overrides its variable and the context. `None` does not."""

    urls: Sequence[str] | None
    """The members, as a list or separated by commas. As with `--api`, no context is then used unless one is named."""

    ca_file: str | PathLike[str] | None
    """The site's CA certificate (PEM)."""

    certificate_file: str | PathLike[str] | None
    """A client certificate (PEM)."""

    key_file: str | PathLike[str] | None
    """The private key of the client certificate (PEM)."""

    token_file: str | PathLike[str] | None
    """A file with an access token."""

    token: str | None
    """An access token, instead of `token_file`."""

    cluster_id: str | UUID | None
    """Members of any other site count as unreachable."""

    limit_seconds: float
    """No retry starts after this time."""

"""Reads the small files that configure a client, as the `bessemer` command does."""

import codecs
import re
import ssl
from dataclasses import dataclass
from pathlib import Path

import grpc

from ..errors import ConfigurationError

BYTES_MAX = 1 << 20


def read_text(path: Path) -> str:
    """Accepts UTF-8, or UTF-16 with a byte-order mark, and any line ends. Raises `OSError`."""
    try:
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
    except ValueError:
        raise OSError("that is not a valid path") from None
    if len(data) > BYTES_MAX:
        raise OSError(f"it is larger than the limit of {BYTES_MAX} bytes")
    try:
        text = data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
    except UnicodeDecodeError:
        # That error holds the content, which may be a secret.
        raise OSError("it is not UTF-8 or UTF-16 text; save it as UTF-8") from None
    # `cat` of several files leaves marks at the start of lines.
    return text.replace("\r\n", "\n").replace("\n\ufeff", "\n")


@dataclass(frozen=True)
class File:
    path: Path
    # The argument, variable or context that names it.
    origin: str

    def __str__(self) -> str:
        return f"{self.path} (from {self.origin})"

    def read(self, content: str) -> str:
        try:
            return read_text(self.path)
        except OSError as error:
            raise ConfigurationError(
                f"cannot read {self}: {error.strerror or error}; name a readable file with {content}"
            ) from None


def credentials(ca: File, own: tuple[File, File] | None) -> grpc.ChannelCredentials:
    """Checks the files first, because gRPC reports an unusable one only as a failure to connect."""
    authorities = _certificates(ca, "the site's CA certificate, which is /etc/bessemer/ca.pem on its hosts")
    if own is None:
        return grpc.ssl_channel_credentials(authorities)
    certificate, key = own
    chain = _certificates(certificate, "a client certificate from `bessemer pki issue`")
    keys = _pem_blocks(key.read("the client certificate's private key"), "(?:RSA |EC )?PRIVATE KEY")
    if not keys or "Proc-Type: 4,ENCRYPTED" in keys[0]:
        raise ConfigurationError(f"{key} has no unencrypted PEM private key; name the client certificate's key")
    _check_pair(certificate, key)
    return grpc.ssl_channel_credentials(authorities, keys[0].encode(), chain)


def _pem_blocks(text: str, label: str) -> list[str]:
    return [f"{block}\n" for block in re.findall(f"-----BEGIN {label}-----.*?-----END {label}-----", text, re.DOTALL)]


def _certificates(file: File, content: str) -> bytes:
    pem = "".join(_pem_blocks(file.read(content), "CERTIFICATE"))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except (ssl.SSLError, TypeError, ValueError):
        raise ConfigurationError(f"{file} has no valid PEM certificate; name a file with {content}") from None
    return pem.encode()


def _check_pair(certificate: File, key: File) -> None:
    # `ssl` loads a key only from a path, so it cannot check a pipe, which has been read, or UTF-16.
    if not all(file.path.is_file() and b"-----BEGIN" in file.path.read_bytes() for file in (certificate, key)):
        return
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(certificate.path, key.path, password="")
    except ssl.SSLError:
        raise ConfigurationError(
            f"{key} is not the key of {certificate}; name the two files of one `bessemer pki issue`"
        ) from None

"""The bodies of Redfish requests and responses."""

import json
from collections.abc import Collection
from dataclasses import dataclass
from email.message import Message

from tests.testbed import web
from tests.testbed.redfish import Json, Reply

from .images import Image, Mirror

APPLY_TIME = "@Redfish.OperationApplyTime"


class Refusal(Exception):
    """Ends a request with an error response."""

    def __init__(self, status: int, message_id: str, text: str) -> None:
        super().__init__(text)
        details = {"@Message.ExtendedInfo": [message(message_id, text)]}
        self.reply = reply(status, {"error": {"code": "Base.1.12.GeneralError", "message": text} | details})


@dataclass(frozen=True)
class Call:
    """A request that changes something."""

    path: str
    headers: Message
    body: bytes

    def json(self) -> Json:
        return dict(json.loads(self.body or "{}"))

    def simple_update(self, mirror: Mirror) -> tuple[Json, Image]:
        """Returns the parameters and the downloaded image."""
        parameters = self.json()
        url = parameters.get("ImageURI", "")
        if not mirror.has(url):
            raise Refusal(400, "Base.1.12.ActionParameterValueError", f"There is no image at `{url}`.")
        return parameters, _image(web.request("GET", url).body)

    def upload(self) -> tuple[Json, Image]:
        """Returns the parameters and the image of a multipart form."""
        parts = {}
        for part in self.body.split(f"--{self.headers.get_boundary()}".encode())[1:-1]:
            head, _, content = part.partition(b"\r\n\r\n")
            parts[head.partition(b' name="')[2].partition(b'"')[0]] = content.removesuffix(b"\r\n")
        if b"UpdateFile" not in parts:
            raise Refusal(400, "Base.1.12.PropertyMissing", "The property UpdateFile is a required property.")
        return json.loads(parts.get(b"UpdateParameters", b"{}")), _image(parts[b"UpdateFile"])


def require_one_of(name: str, value: object, allowed: Collection[object]) -> None:
    if value not in allowed:
        raise Refusal(400, "Base.1.12.PropertyValueNotInList", f"The value {value} for {name} is not acceptable.")


def require_known(parameters: Json, *names: str) -> None:
    if unknown := sorted(parameters.keys() - names):
        raise Refusal(400, "Base.1.12.PropertyUnknown", f"The property {unknown[0]} is not a valid property.")


def message(message_id: str, text: str, *arguments: str) -> Json:
    return {"MessageId": message_id, "Message": text, "MessageArgs": arguments}


def reply(status: int, body: Json, location: str = "") -> Reply:
    headers = {"Content-Type": "application/json"} | ({"Location": location} if location else {})
    return Reply(status, json.dumps(body).encode(), headers)


def _image(content: bytes) -> Image:
    try:
        return Image.parse(content)
    except ValueError:
        raise Refusal(400, "Update.1.0.VerificationFailed", "The file is not a firmware image.") from None

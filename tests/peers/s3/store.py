"""SeaweedFS, and boto3 as an independent client of it."""

import json
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.testbed import tools, web
from tests.testbed.checks import Failure, check
from tests.testbed.processes import Processes

HTTP_PORT, HTTPS_PORT = 8333, 8443
HTTP_URL, HTTPS_URL = f"http://{web.LOOPBACK}:{HTTP_PORT}", f"https://{web.LOOPBACK}:{HTTPS_PORT}"
BUCKETS = "images", "versioned", "private", "backups"


@dataclass(frozen=True)
class Login:
    key_id: str
    secret: str


# Every secret starts with this, which no URL encoding changes.
SECRET_MARKER = "Zq7planted"
ADMIN = Login("ADMINKEY", f"{SECRET_MARKER}/admin+=")
READER = Login("READERKEY", f"{SECRET_MARKER}/reader+=")
UPLOADER = Login("UPLOADERKEY", f"{SECRET_MARKER}/uploader+=")
WRONG_SECRET = f"{SECRET_MARKER}/wrong+="

PERMISSIONS = {
    ADMIN: ["Admin"],
    # The bucket `absent` does not exist. The store reports that only to a caller with access.
    READER: ["Read:images", "Read:versioned", "Read:absent"],
    UPLOADER: ["Write:backups"],
}


class Store:
    def __init__(self, owner: Processes, tls: Mapping[str, str]) -> None:
        identities = [
            {"name": it.key_id, "credentials": [{"accessKey": it.key_id, "secretKey": it.secret}], "actions": actions}
            for it, actions in PERMISSIONS.items()
        ]
        data = owner.dir / "seaweedfs"
        data.mkdir()
        options = {
            "dir": data,
            "ip": web.LOOPBACK,
            "master.peers": "none",
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 64,
            # Each bucket takes seven volumes.
            "volume.max": 100,
            "volume.minFreeSpace": "10MiB",
            "filer.localSocket": data / "filer.sock",
            "s3": "true",
            "s3.config": owner.write("identities.json", json.dumps({"identities": identities})),
            "s3.localSocket": data / "s3.sock",
            "s3.port": HTTP_PORT,
            "s3.port.https": HTTPS_PORT,
            "s3.cert.file": tls["certificate_file"],
            "s3.key.file": tls["key_file"],
        }
        # Each server also has a socket in /tmp, named by its gRPC port. Random ports keep
        # concurrent runs apart.
        for server in "master", "volume", "filer", "s3":
            options[f"{server}.port.grpc"] = port = web.reserve_port(owner)
            owner.callback(Path(f"/tmp/seaweedfs-{server}-grpc-{port}.sock").unlink, missing_ok=True)
        weed = shutil.which("weed") or tools.conda("seaweedfs==4.18") / "weed"
        owner.serve("seaweedfs", [weed, "server", *(f"-{key}={value}" for key, value in options.items())])
        self._admin = _client(ADMIN)
        owner.wait_until(lambda: all(map(web.is_listening, (HTTP_PORT, HTTPS_PORT))), "SeaweedFS to listen")
        owner.wait_until(self._create_buckets, "SeaweedFS to accept writes")
        self._admin.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})

    def put(self, bucket: str, key: str, content: bytes) -> str:
        """Returns the version id, which is empty in a bucket without versioning."""
        return str(self._admin.put_object(Bucket=bucket, Key=key, Body=content).get("VersionId", ""))

    def get(self, bucket: str, key: str) -> bytes:
        return bytes(self._admin.get_object(Bucket=bucket, Key=key)["Body"].read())

    def keys(self, bucket: str, prefix: str) -> list[str]:
        return [it["Key"] for it in self._admin.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", [])]

    def refusal(self, login: Login, bucket: str, key: str) -> tuple[str, str]:
        """Returns the `Code` and `Message` with which the store refuses a presigned download."""
        url = _client(login).generate_presigned_url("get_object", {"Bucket": bucket, "Key": key})
        response = web.request("GET", url)
        check(response.status >= 400, f"the store serves {bucket}/{key} to {login.key_id}")
        error = ElementTree.fromstring(response.body)
        code, message = error.findtext("Code", ""), error.findtext("Message", "")
        check(code and message, f"the store gives no reason: {response.body!r}")
        return code, message

    def _create_buckets(self) -> bool:
        # The S3 port can open before the volume server has registered.
        try:
            existing = [it["Name"] for it in self._admin.list_buckets()["Buckets"]]
            for bucket in BUCKETS:
                if bucket not in existing:
                    self._admin.create_bucket(Bucket=bucket)
                self.put(bucket, "probe", bytes(1 << 16))
        except (BotoCoreError, ClientError) as error:
            raise Failure(str(error)) from error
        return True


def _client(login: Login) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=HTTP_URL,
        region_name="us-east-1",
        aws_access_key_id=login.key_id,
        aws_secret_access_key=login.secret,
        config=Config(signature_version="s3v4", s3={"addressing_style": "path"}, proxies={}),
    )

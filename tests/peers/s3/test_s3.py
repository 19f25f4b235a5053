"""Deploys images from SeaweedFS, which verifies signatures, and copies a site's backup to it."""

import hashlib
import re
from contextlib import contextmanager
from dataclasses import replace
from itertools import count

import pytest

from tests.cluster.model.disks import image
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster

from .store import ADMIN, HTTP_URL, HTTPS_URL, READER, SECRET_MARKER, UPLOADER, WRONG_SECRET, Store

pytestmark = pytest.mark.full(shard=4)

WAIT = "--wait", "--timeout=200"
NUMBERS = count(1)

# Object keys, by their spelling in a source.
KEYS = {
    "two words.raw": "two words.raw",
    "a+b=c&d.raw": "a+b=c&d.raw",
    "100%.raw": "100%.raw",
    "build#1.raw": "build#1.raw",
    "what?.raw": "what?.raw",
    "größe/образ.raw": "größe/образ.raw",
    "a%20b.raw": "a b.raw",
    "a%2520b.raw": "a%20b.raw",
    "escaped%23%3F.raw": "escaped#?.raw",
}

# The login, the bucket, the key and whether the object exists, by the store's error code.
REFUSALS = {
    "SignatureDoesNotMatch": (replace(READER, secret=WRONG_SECRET), "images", "signed.raw", True),
    "AccessDenied": (READER, "private", "os.raw", True),
    "NoSuchBucket": (READER, "absent", "os.raw", False),
    "NoSuchKey": (READER, "images", "absent.raw", False),
}


@pytest.fixture(scope="module")
def outputs():
    """The output of every command, for the search for secrets."""
    return []


@pytest.fixture(scope="module")
def cluster(outputs):
    with Cluster() as cluster:

        def run(*words, **options):
            result = Cluster.run(cluster, *words, **options)
            outputs.append(result.stdout + result.stderr)
            return result

        cluster.run = run
        yield cluster
        cluster.check_servers()


@pytest.fixture(scope="module", autouse=True)
def store(cluster):
    """Starts the store, and the cluster, whose image cache reads from it by TLS."""
    tls = cluster.certificate("image-cache", "store", "--host", cluster.host)
    store = Store(cluster, tls)
    write_login(cluster, READER)
    s3 = {"endpoint": HTTPS_URL, "access_key_id_file": "key-id", "secret_access_key_file": "secret"}
    cluster.start_all(
        # On a busy host, a conductor can miss a lease of the default length.
        api={"conductor_lease_milliseconds": 30_000},
        cache={"s3": s3, "http": {"ca_file": tls["ca_file"]}},
    )
    return store


def write_login(cluster, login):
    cluster.write("key-id", f"{login.key_id}\n")
    cluster.write("secret", f"{login.secret}\n")


@contextmanager
def logged_in(cluster, login):
    """Temporarily replaces the credentials of the running image cache."""
    write_login(cluster, login)
    try:
        yield
    finally:
        write_login(cluster, READER)


def sha256(content):
    return hashlib.sha256(content).hexdigest()


def new_image():
    """Returns unique content, which the cache cannot serve without the store."""
    return image(next(NUMBERS))


def upload(store, bucket, key):
    content = new_image()
    store.put(bucket, key, content)
    return content


def new_node(cluster):
    number = next(NUMBERS)
    name, port = f"node{number}", f"--port=52:54:00:00:00:{number:02x}"
    cluster.cli("node", "create", f"--name={name}", "--driver=fake", port, "--automated-clean=false")
    for verb in "manage", "provide":
        cluster.cli("node", verb, name, *WAIT)
    return name


def deploy(cluster, source, content, checksum=""):
    """Deploys `source` to a new node, whose disk must then start with `content`."""
    node = new_node(cluster)
    cluster.cli("node", "deploy", node, f"--image={source}", f"--checksum={checksum or sha256(content)}", *WAIT)
    with open(cluster.machine(cluster.json("node", "show", node)["metadata"]["id"]) / "disk.img", "rb") as disk:
        assert sha256(disk.read(len(content))) == sha256(content), f"the disk differs from {source}"


def error_of(cluster, *words):
    """Runs a command that must fail, and returns its error output."""
    result = cluster.run("bessemer", *words, env=cluster.client_env)
    assert result.returncode in (1, 2), result
    return result.stderr


def test_deploy_writes_object(cluster, store):
    deploy(cluster, "s3://images/os/disk.raw", upload(store, "images", "os/disk.raw"))


@pytest.mark.parametrize(("spelling", "key"), KEYS.items(), ids=KEYS)
def test_deploy_accepts_special_characters(cluster, store, spelling, key):
    deploy(cluster, f"s3://images/{spelling}", upload(store, "images", key))


def test_deploy_selects_version(cluster, store):
    for key in "os.raw", "os #2?.raw":
        older = new_image()
        version = store.put("versioned", key, older)
        latest = upload(store, "versioned", key)
        deploy(cluster, f"s3://versioned/{key}?versionId={version}", older)
        deploy(cluster, f"s3://versioned/{key}", latest)


def test_deploy_reads_checksum_file(cluster, store):
    images = {key: upload(store, "images", key) for key in ("listed.raw", "listed#2.raw", "replaced.raw")}
    store.put("images", "SHA256SUMS", "".join(f"{sha256(it)}  {key}\n" for key, it in images.items()).encode())
    sums = "s3://images/SHA256SUMS"
    for key in "listed.raw", "listed#2.raw":
        deploy(cluster, f"s3://images/{key}", images[key], checksum=sums)

    upload(store, "images", "replaced.raw")
    error = error_of(cluster, "image", "prepare", "s3://images/replaced.raw", f"--checksum={sums}")
    assert sha256(images["replaced.raw"]) in error
    error = error_of(cluster, "image", "prepare", "s3://images/listed.raw", f"--checksum={sums}.absent")
    assert "NoSuchKey" in error


@pytest.mark.parametrize("expected", REFUSALS)
def test_error_quotes_the_refusal(cluster, store, expected):
    """The reason is the one that the store gives to boto3 for the same request."""
    login, bucket, key, exists = REFUSALS[expected]
    if exists:
        upload(store, bucket, key)
    code, message = store.refusal(login, bucket, key)
    assert code == expected
    node, source, checksum = new_node(cluster), f"s3://{bucket}/{key}", f"--checksum={sha256(new_image())}"
    with logged_in(cluster, login):
        for command in ["image", "prepare", source], ["node", "deploy", node, f"--image={source}", *WAIT]:
            error = error_of(cluster, *command, checksum)
            assert code in error and message.rstrip(".") in error, command


def test_rotation_needs_no_restart(cluster, store):
    source, content = "s3://private/rotated.raw", upload(store, "private", "rotated.raw")
    # First the key id changes, then the secret.
    for login in READER, replace(ADMIN, secret=READER.secret):
        with logged_in(cluster, login):
            assert "403" in error_of(cluster, "image", "prepare", source, f"--checksum={sha256(content)}")
    with logged_in(cluster, ADMIN):
        deploy(cluster, source, content)


def test_backup_is_copied(cluster, store, monkeypatch):
    """Starts a site of its own, because only the host manager schedules backups."""
    # `init` points the commands at the new site, and these restore them afterwards.
    for name in "client_env", "ca_file":
        monkeypatch.setattr(cluster, name, getattr(cluster, name))

    def doctor():
        return cluster.run("bessemer", "doctor", env=cluster.client_env).stdout

    def set_secret(secret):
        text = f"aws_access_key_id = {UPLOADER.key_id}\naws_secret_access_key = {secret}\n"
        cluster.write("site/etc/backup-s3-credentials", text)

    def has_no_warning():
        report = doctor()
        check("the newest is" in report and not re.search("backup copy|S3", report), report)
        return True

    site = cluster.init("--no-start", "--nats=off").parent
    set_secret(WRONG_SECRET)
    cluster.start_host()
    cluster.wait_until(lambda: "the newest is" in doctor(), "the first backup")
    cluster.cli("cluster", "settings", f"backup.s3_url={HTTP_URL}/backups/site1")
    cluster.wait_until(lambda: re.search("backup copy.*SignatureDoesNotMatch", doctor()), "doctor's warning")

    set_secret(UPLOADER.secret)
    cluster.wait_until(lambda: store.keys("backups", "site1/"), "the copy")
    cluster.wait_until(has_no_warning, "doctor to drop its warning")
    for key in store.keys("backups", "site1/"):
        # The key is PREFIX/ID/REVISION-FILENAME.
        original = site / "var/backups" / key.split("/")[2].partition("-")[2]
        assert store.get("backups", key) == original.read_bytes(), f"{key} differs from {original}"
    cluster.stop("site")


def test_output_has_no_secret_or_signature(cluster, outputs):
    """It comes last, because it searches the output of all other tests."""
    for node in cluster.cli("node", "list", "-o", "name").split():
        cluster.json("node", "history", node)
        cluster.cli("node", "logs", node)
    cluster.json("node", "list")
    cluster.json("image", "list")
    logs = [it.read_text(errors="replace") for it in cluster.dir.rglob("*.log") if "seaweedfs" not in str(it)]
    assert any("s3://images/" in it for it in logs), "no log mentions a download"
    secret = re.compile(rf"{SECRET_MARKER}|X-Amz-Signature(=|%3D)[0-9a-f]", re.IGNORECASE)
    leaks = [line for text in logs + outputs for line in text.splitlines() if secret.search(line)]
    assert not leaks, "\n".join(leaks)

"""Deploys images from SeaweedFS, and copies a site's backup to it."""

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from tests.testbed.checks import check, check_contains, run_checks
from tests.testbed.processes import output, run

from .lab import WAIT, Lab, sha256
from .store import ADMIN, HTTP_URL, READER, SECRET_MARKER, UPLOADER, WRONG_SECRET, Login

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


def deploy_writes_object(lab: Lab) -> None:
    lab.deploy("s3://images/os/disk.raw", lab.upload("images", "os/disk.raw"))


def deploy_accepts_special_characters(lab: Lab) -> None:
    images = {f"s3://images/{spelling}": lab.upload("images", key) for spelling, key in KEYS.items()}
    with ThreadPoolExecutor(3) as pool:
        deployments = [pool.submit(lab.deploy, source, content) for source, content in images.items()]
    problems = [str(error) for it in deployments if (error := it.exception())]
    check(not problems, "\n".join(problems))


def deploy_selects_version(lab: Lab) -> None:
    for key in "os.raw", "os #2?.raw":
        older = lab.new_image()
        version = lab.store.put("versioned", key, older)
        latest = lab.upload("versioned", key)
        lab.deploy(f"s3://versioned/{key}?versionId={version}", older)
        lab.deploy(f"s3://versioned/{key}", latest)


def deploy_reads_checksum_file(lab: Lab) -> None:
    images = {key: lab.upload("images", key) for key in ("listed.raw", "listed#2.raw", "replaced.raw")}
    lab.store.put("images", "SHA256SUMS", "".join(f"{sha256(it)}  {key}\n" for key, it in images.items()).encode())
    sums = "s3://images/SHA256SUMS"
    for key in "listed.raw", "listed#2.raw":
        lab.deploy(f"s3://images/{key}", images[key], checksum=sums)

    lab.upload("images", "replaced.raw")
    error = lab.error("image", "prepare", "s3://images/replaced.raw", f"--checksum={sums}")
    check_contains(error, sha256(images["replaced.raw"]), "the error for a replaced object")
    error = lab.error("image", "prepare", "s3://images/listed.raw", f"--checksum={sums}.absent")
    check_contains(error, "NoSuchKey", "the error for a missing checksum file")


def check_refusal(lab: Lab, login: Login, bucket: str, key: str, expected: str) -> None:
    """Requires errors to quote the reason that the store gives to boto3 for the same request."""
    code, message = lab.store.refusal(login, bucket, key)
    check(code == expected, f"the store reports {code}, not {expected}")
    node, source, checksum = lab.new_node(), f"s3://{bucket}/{key}", f"--checksum={sha256(lab.new_image())}"
    with lab.login(login):
        errors = {
            "image prepare": lab.error("image", "prepare", source, checksum),
            "node deploy": lab.error("node", "deploy", node, f"--image={source}", checksum, *WAIT),
        }
    for command, error in errors.items():
        for part in code, message.rstrip("."):
            check_contains(error, part, f"the error of `{command}`")


def error_names_wrong_secret(lab: Lab) -> None:
    lab.upload("images", "signed.raw")
    check_refusal(lab, replace(READER, secret=WRONG_SECRET), "images", "signed.raw", "SignatureDoesNotMatch")


def error_names_missing_permission(lab: Lab) -> None:
    lab.upload("private", "os.raw")
    check_refusal(lab, READER, "private", "os.raw", "AccessDenied")


def error_names_unknown_bucket(lab: Lab) -> None:
    check_refusal(lab, READER, "absent", "os.raw", "NoSuchBucket")


def error_names_unknown_key(lab: Lab) -> None:
    check_refusal(lab, READER, "images", "absent.raw", "NoSuchKey")


def rotation_needs_no_restart(lab: Lab) -> None:
    source, content = "s3://private/rotated.raw", lab.upload("private", "rotated.raw")
    # First the key id changes, then the secret.
    for login in READER, replace(ADMIN, secret=READER.secret):
        with lab.login(login):
            check_contains(lab.error("image", "prepare", source, f"--checksum={sha256(content)}"), "403", "the error")
    with lab.login(ADMIN):
        lab.deploy(source, content)


def backup_is_copied(lab: Lab) -> None:
    """Starts a site of its own, because only the host manager schedules backups."""
    site, env = lab.dir / "site", {"BESSEMER_CONTEXTS_FILE": str(lab.dir / "site-contexts.toml")}

    def cli(*words: str) -> str:
        return output(lab.run("bessemer", *words, env=env))

    def doctor() -> str:
        return lab.run("bessemer", "doctor", env=env).stdout

    def set_secret(secret: str) -> None:
        text = f"aws_access_key_id = {UPLOADER.key_id}\naws_secret_access_key = {secret}\n"
        lab.write("site/etc/backup-s3-credentials", text)

    def has_no_warning() -> bool:
        report = doctor()
        check("the newest is" in report and not re.search("backup copy|S3", report), report)
        return True

    cli("init", f"--address={lab.host}", f"--dir={site}", "--nats=off")
    set_secret(WRONG_SECRET)
    lab.serve("site", [lab.programs / "bessemer", "serve", f"--dir={site}"])
    lab.wait_until(lambda: "the newest is" in doctor(), "the first backup")
    cli("cluster", "settings", f"backup.s3_url={HTTP_URL}/backups/site1")
    lab.wait_until(lambda: re.search("backup copy.*SignatureDoesNotMatch", doctor()), "doctor to report the refusal")

    set_secret(UPLOADER.secret)
    lab.wait_until(lambda: lab.store.keys("backups", "site1/"), "the copy")
    lab.wait_until(has_no_warning, "doctor to drop its warning")
    for key in lab.store.keys("backups", "site1/"):
        # The key is PREFIX/ID/REVISION-FILENAME.
        original = site / "var/backups" / key.split("/")[2].partition("-")[2]
        check(lab.store.get("backups", key) == original.read_bytes(), f"{key} differs from {original}")
    lab.stop("site")


def output_has_no_secret_or_signature(lab: Lab) -> None:
    for node in lab.cli("node", "list", "-o", "name").split():
        lab.json("node", "history", node)
        lab.cli("node", "logs", node)
    lab.json("node", "list")
    lab.json("image", "list")
    logs = [it.read_text(errors="replace") for it in lab.dir.rglob("*.log") if "seaweedfs" not in str(it)]
    check(any("s3://images/" in it for it in logs), "no log mentions a download")
    secret = re.compile(rf"{SECRET_MARKER}|X-Amz-Signature(=|%3D)[0-9a-f]", re.IGNORECASE)
    leaks = [line for text in logs + lab.outputs for line in text.splitlines() if secret.search(line)]
    check(not leaks, "\n".join(leaks))


CHECKS = [
    deploy_writes_object,
    deploy_accepts_special_characters,
    deploy_selects_version,
    deploy_reads_checksum_file,
    error_names_wrong_secret,
    error_names_missing_permission,
    error_names_unknown_bucket,
    error_names_unknown_key,
    rotation_needs_no_restart,
    backup_is_copied,
    # Last, because it searches the output of all others.
    output_has_no_secret_or_signature,
]


def main() -> None:
    run("ip", "link", "set", "lo", "up")
    with Lab() as lab:
        lab.launch()
        run_checks(CHECKS, lab)
        lab.check_servers()


if __name__ == "__main__":
    main()

# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/ops/backup with an S3 server behind a relay, which can refuse requests. run.py runs these tests."""
import contextlib
import http.client
import http.server
import itertools
import os
import re
import threading
import urllib.parse

from tests.lib import ROOT, MissingTool, check, equal, tests_in
from tests.lib.guides import in_terminal
from tests.lib.s3 import s3_server

from .backups import DOWNLOAD, SCRIPT, new_site

VERSIONING = "<VersioningConfiguration><Status>{}</Status></VersioningConfiguration>"
DENIED = 403, [], b"<Error><Code>AccessDenied</Code></Error>"
NEWEST_RCLONE = os.path.join(os.environ.get("SERVERS", os.path.join(ROOT, "build", "servers")), "usr/bin/rclone")
OLD_UPLOAD = "00000001-20200101T000000Z-word-since-00000001.diff.age.part"


class S3:
    """denied: a pattern for "METHOD PATH USER-AGENT". The script may never create a bucket."""

    def __init__(self, url, site):
        self.address, self.site, self.denied = url.removeprefix("http://"), site, None
        self.vendor = None  # "google" or "minio": the relay behaves as their documents say
        self.numbers = itertools.count()

    def ask(self, method, path, body=None, headers=None):
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=60)) as link:
            link.request(method, path, body, headers or {})
            reply = link.getresponse()
            return reply.status, reply.getheaders(), reply.read()

    def new_bucket(self, versioning=None):
        name = f"bucket-{next(self.numbers)}"
        equal(self.ask("PUT", f"/{name}")[0], 200)
        if versioning:
            equal(self.ask("PUT", f"/{name}?versioning", VERSIONING.format(versioning))[0], 200)
        return name

    def use(self, place):
        self.site.environment["BACKUP_PLACE"] = f"s3:{place}"

    def keys(self, path):
        return re.findall("<Key>(.*?)</Key>", self.ask("GET", path)[2].decode())

    @contextlib.contextmanager
    def denying(self, pattern):
        self.denied = pattern
        yield
        self.denied = None


@contextlib.contextmanager
def s3_site(rclone=None):
    """Yields a Site whose schedule is in the folder `place` of the bucket `bucket-0`, and the S3."""

    class Relay(http.server.BaseHTTPRequestHandler):
        def relay(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            request = f"{self.command} {self.path} {self.headers['User-Agent']}"
            query = urllib.parse.parse_qs(self.path.partition("?")[2], keep_blank_values=True)
            is_denied = re.match(rf"PUT /[^/? ]+/? |{s3.denied or '$'}", request)
            status, headers, text = DENIED if is_denied else s3.ask(self.command, self.path, body, dict(self.headers))
            if s3.vendor == "google":
                headers = [*headers, ("X-GUploader-UploadID", "made-up")]
            if s3.vendor == "minio" and "uploads" in query and "prefix" in query and query["prefix"] != [""]:
                whole = f"<Key>{query['prefix'][0]}</Key>".encode()
                text = re.sub(b"(?s)<Upload>.*?</Upload>", lambda upload: upload[0] * (whole in upload[0]), text)
                headers = [("Content-Length", str(len(text)))]
            self.send_response(status)
            for name, value in headers:
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else text)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay

        def log_message(self, *_):
            pass

    with (
        new_site(is_remote=True) as site,
        s3_server() as url,
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay) as relay,
    ):
        s3 = S3(url, site)
        if rclone:
            (site.folder / "newest").mkdir()
            (site.folder / "newest/rclone").symlink_to(rclone)
            site.environment["PATH"] = site.environment["PATH"].replace(":", f":{site.folder}/newest:", 1)
        remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": f"http://127.0.0.1:{relay.server_port}"}
        remote |= {"ENV_AUTH": "false", "ACCESS_KEY_ID": "made-up", "SECRET_ACCESS_KEY": "made-up"}
        site.environment |= {f"RCLONE_CONFIG_S3_{name}": value for name, value in remote.items()}
        site.environment["AWS_CA_BUNDLE"] = ""  # rclone 1.60 fails with one
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            s3.use(s3.new_bucket() + "/place")
            site.send("kept")
            site.save("--if-due")  # as on Kubernetes
            yield site, s3
        finally:
            relay.shutdown()


def tests_for_newest_rclone() -> dict:
    """All with FULL=1, and otherwise the one that reads its output and its errors."""
    tests, quick = tests_in(globals(), "newest_rclone."), "save_and_restore"
    return {name: test for name, test in tests.items() if os.environ.get("FULL") == "1" or name.endswith(quick)}


def s3_site_with_newest_rclone():
    if not os.access(NEWEST_RCLONE, os.X_OK):
        raise MissingTool("there is no newest rclone: run scripts/install-deps rclone-newest")
    return s3_site(NEWEST_RCLONE)


def test_save_and_restore(site, s3):
    """a failure shows what rclone has said"""
    erasure = site.erase(site.send("erased"))
    site.save("--if-due")
    check(site.is_saved(erasure), "the erasure is not released")
    site.fetch()
    equal(site.restored(), ["kept"])
    with s3.denying("PUT "):
        site.save(error="AccessDenied")


def test_soft_delete_of_google_nightly(site, s3):
    s3.vendor = "google"
    site.save("--full", error="Turn off the soft delete")
    site.environment["BACKUP_SOFT_DELETE"] = "off"
    site.save("--full")
    del site.environment["BACKUP_SOFT_DELETE"]
    s3.vendor = None


def test_places_that_keep_removed_files(site, s3):
    """are refused before anything is written; so is one about which the key cannot ask"""
    bucket = s3.new_bucket("Enabled")
    s3.use(bucket)
    site.save(error="its versioning is Enabled")
    equal(s3.keys(f"/{bucket}?versions"), [])

    site.environment["BACKUP_PLACE"] = ":memory:backups"
    site.save(error="may keep removed backups")

    s3.use("bucket-0/place")
    with s3.denying(r"GET .*\?versioning"):
        site.save("--full", error="s3:GetBucketVersioning")
    with s3.denying(r"GET .*uploads="):
        site.save("--full", error="s3:ListBucketMultipartUploads")


def test_unfinished_uploads(site, s3):
    """those of the script go, and others stay; rclone hides that it could not remove one"""
    others = [f"place-2/{OLD_UPLOAD}", "place/video"]
    for key in (f"place/{OLD_UPLOAD}", *others):
        equal(s3.ask("POST", f"/bucket-0/{key}?uploads")[0], 200)
    s3.vendor = "minio"
    with s3.denying("DELETE .*uploadId"):
        site.save("--full", error="s3:AbortMultipartUpload")
    site.save("--replace", "--yes")
    equal(sorted(s3.keys("/bucket-0?uploads")), others)

    s3.vendor = None
    equal(s3.ask("POST", f"/bucket-0/{next(key for key in s3.keys('/bucket-0') if '.full' in key)}?uploads")[0], 200)
    site.save("--full")
    equal(sorted(s3.keys("/bucket-0?uploads")), others, "with an upload over a file")


def test_failed_head_request(site, s3):
    """rclone 1.60 then takes the file for an empty folder. The newest one reads it all the same."""
    error = None if (site.folder / "newest").exists() else "cannot read"
    for ending, words in (("full.age", ["fetch", site.sources, "--identity", site.identity]), ("manifest", ["save"])):
        with s3.denying(rf"HEAD .*\.{ending}($|[ ?])"):
            check("is damaged" not in site.run(*words, error=error), f"an intact {ending} is called damaged")


def test_failed_rename(site, s3):
    """After a failed HEAD request, rclone renames nothing, and succeeds. No older backup may go for that one."""
    before = set(s3.keys("/bucket-0"))
    with (
        site.broken("rclone", "*moveto*.key.age", 'real --user-agent rename "$@"'),
        s3.denying(r"HEAD .*\.part rename"),
    ):
        site.save("--replace", "--yes", error="cannot save")
    equal(before - set(s3.keys("/bucket-0")), set(), "the removed files")


def test_locked_bucket(site, s3):
    """it accepts a delete, and keeps the file"""
    site.environment["BACKUP_LOCKED_PLACE"] = "s3:" + (bucket := s3.new_bucket("Enabled"))
    equal(s3.ask("PUT", f"/{bucket}/00000001-20200101T000000Z-word.full.age", b"old")[0], 200)
    check("NoncurrentVersionExpiration" in site.run("save", "--replace", "--yes"), "the script hides the old version")
    del site.environment["BACKUP_LOCKED_PLACE"]


def test_a_large_backup(site, _s3):
    """has larger parts, and shows its progress on a terminal"""
    told = site.folder / "told"
    large = """real "$@" && sed -i 's/^\\(lethe_rocksdb_live_sst_bytes\\) .*/\\1 1099511627776/' "$TMPDIR"/*/reply"""
    with (
        site.broken("curl", "*/metrics*", large),
        site.broken("rclone", "*rcat*", f'echo "$RCLONE_S3_CHUNK_SIZE" >"{told}"; RCLONE_S3_CHUNK_SIZE=5M real "$@"'),
        site.broken("lethectl", DOWNLOAD, 'real "$@" | { head -c 1; sleep 1; cat; }'),
    ):
        code, output = in_terminal(["env", *map("=".join, site.environment.items()), SCRIPT, "save"])
    check(code == 0 and re.search(r"backup \d+ bytes", output), output)
    equal(told.read_text(), "210M\n")

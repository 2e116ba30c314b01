# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/ops/backup with an S3 server behind a relay, which can refuse requests. run.py runs these tests."""
import contextlib
import http.client
import http.server
import itertools
import re
import threading

from tests.lib import check, equal
from tests.lib.guides import in_terminal
from tests.lib.s3 import s3_server

from .backups import DOWNLOAD, SCRIPT, new_site

VERSIONING = "<VersioningConfiguration><Status>{}</Status></VersioningConfiguration>"
DENIED = 403, [], b"<Error><Code>AccessDenied</Code></Error>"
OLD_UPLOAD = "00000001-20200101T000000Z-word-since-00000001.diff.age.part"


class S3:
    """denied: a pattern for "METHOD PATH USER-AGENT". The script may never create a bucket."""

    def __init__(self, url, site):
        self.address, self.site, self.denied = url.removeprefix("http://"), site, None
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
def s3_site():
    """Yields a Site whose schedule is in the folder `place` of the bucket `bucket-0`, and the S3."""

    class Relay(http.server.BaseHTTPRequestHandler):
        def relay(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            request = f"{self.command} {self.path} {self.headers['User-Agent']}"
            is_denied = re.match(rf"PUT /[^/? ]+/? |{s3.denied or '$'}", request)
            status, headers, text = DENIED if is_denied else s3.ask(self.command, self.path, body, dict(self.headers))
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
        remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": f"http://127.0.0.1:{relay.server_port}"}
        remote |= {"ENV_AUTH": "false", "ACCESS_KEY_ID": "made-up", "SECRET_ACCESS_KEY": "made-up"}
        site.environment |= {f"RCLONE_CONFIG_S3_{name}": value for name, value in remote.items()}
        site.environment["AWS_CA_BUNDLE"] = ""  # rclone 1.60 fails with one
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            s3.use(s3.new_bucket() + "/place")
            site.send("kept")
            site.save()
            yield site, s3
        finally:
            relay.shutdown()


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
    with s3.denying("DELETE .*uploadId"):
        site.save("--full", error="s3:AbortMultipartUpload")
    site.save("--replace", "--yes")
    equal(sorted(s3.keys("/bucket-0?uploads")), others)


def test_failed_head_request(site, s3):
    """rclone then takes the file for an empty folder"""
    for ending, words in (("full.age", ["fetch", site.sources, "--identity", site.identity]), ("manifest", ["save"])):
        with s3.denying(rf"HEAD .*\.{ending}"):
            check("is damaged" not in site.run(*words, error="cannot read"), f"an intact {ending} is called damaged")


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

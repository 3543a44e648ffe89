"""Tests that a handle refuses signed requests to AWS. Every client has a proxy on loopback, which stands in for AWS.

`make examples` runs them again where aiobotocore, moto and VCR are installed.
"""

import asyncio
import http.server
import inspect
import os
import subprocess
import sys
import threading
import urllib.request
from unittest import mock

import boto3
import botocore
import meridian_kms
import pytest
from botocore.config import Config

HOST = "kms.us-east-1.amazonaws.com"
KEYS = {"aws_access_key_id": "AKIAUSERSOWNKEY00001", "aws_secret_access_key": "x", "region_name": "us-east-1"}


class StandIn(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # so that clients have a connection to reuse

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(self.path)
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    do_GET = do_PUT = do_POST

    def do_CONNECT(self):
        self.server.requests.append(self.path)
        self.send_error(403)


class Aws(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), StandIn)
        self.requests = []
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.proxies = {"http": self.url, "https": self.url}

    def client(self, service="kms", endpoint=f"http://{HOST}", **config):
        return boto3.client(service, endpoint_url=endpoint, config=Config(proxies=self.proxies, **config), **KEYS)

    def open(self, url, **options):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler(self.proxies))
        opener.open(urllib.request.Request(url, **options)).close()


@pytest.fixture
def aws(monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):  # NO_PROXY could bypass the stand-in
            monkeypatch.delenv(name)
    with Aws() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def unguarded(monkeypatch):
    """Sets aside the handles of earlier tests, which last until the session ends."""
    monkeypatch.setattr(meridian_kms._credentials, "_servers", [])
    monkeypatch.setattr(meridian_kms._credentials, "_users", {})
    monkeypatch.setattr(meridian_kms._guard, "servers", [])


def refused(host=HOST):
    return pytest.raises(meridian_kms.AwsRequestError, match=f"Meridian refused .* {host}, .*config")


def count_attempts(client):
    attempts = []
    client.meta.events.register("before-send", lambda **_: attempts.append(1))
    return attempts


@pytest.mark.parametrize("mode", ["legacy", "standard"])
def test_earlier_client_is_refused_while_a_handle_is_open(aws, unguarded, mode):
    kms = aws.client(retries={"mode": mode})
    kms.list_keys()
    attempts = count_attempts(kms)
    with meridian_kms.start(), refused():
        kms.delete_alias(AliasName="alias/orders")
    assert len(attempts) == 1
    assert len(aws.requests) == 1
    kms.list_keys()
    assert len(aws.requests) == 2


@pytest.mark.parametrize("host", [HOST, "kms.cn-north-1.amazonaws.com.cn", "kms.us-east-1.api.aws"])
def test_refusal_comes_before_any_connection(aws, meridian, host):
    with refused(host):
        aws.client(endpoint=f"https://{host}").list_keys()
    assert aws.requests == []


def test_other_signers_are_refused(aws, meridian):
    with refused():
        aws.open(f"http://{HOST}/", data=b"{}", headers={"Authorization": "AWS4-HMAC-SHA256 Credential=a"})
    with refused():
        aws.open(f"http://{HOST}/a?X-Amz-Signature=0", method="PUT")
    with refused():
        aws.open(f"http://{HOST}/?Action=DeleteTopic&X-Amz-Signature=0")
    assert aws.requests == []


def test_presigned_post_is_refused(aws, meridian):
    form = {"data": b"--a--", "headers": {"Content-Type": "multipart/form-data; boundary=a"}}
    others = "a.s3-accelerate.amazonaws.com", "a.s3express-use1-az4.us-east-1.amazonaws.com"
    for host in "orders.s3.amazonaws.com", "s3.eu-west-1.amazonaws.com", *others:
        with refused(host):
            aws.open(f"http://{host}/", **form)
    aws.open("http://a1.execute-api.us-east-1.amazonaws.com/", **form)
    assert len(aws.requests) == 1


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_httpx_is_refused(aws, meridian, scheme):
    with pytest.importorskip("httpx").Client(proxy=aws.url) as client, refused():
        client.post(f"{scheme}://{HOST}/", headers={"Authorization": "AWS4-HMAC-SHA256 Credential=a"})
    assert aws.requests == []


def test_aiobotocore_is_refused(aws, meridian):
    sessions = pytest.importorskip("aiobotocore.session")

    async def run():
        config = Config(retries={"mode": "standard"}, proxies=aws.proxies)
        endpoint = f"https://{HOST}"
        async with sessions.get_session().create_client("kms", endpoint_url=endpoint, config=config, **KEYS) as kms:
            attempts = count_attempts(kms)
            with refused():
                await kms.list_keys()
            assert len(attempts) == 1
        async with sessions.get_session().create_client("kms", **meridian.config()) as kms:
            await kms.list_keys()

    asyncio.run(run())
    assert aws.requests == []


def test_unsigned_requests_and_presigned_downloads_work(aws, meridian):
    aws.client(signature_version=botocore.UNSIGNED).list_keys()
    s3 = aws.client("s3", "http://s3.amazonaws.com")
    aws.open(s3.generate_presigned_url("get_object", {"Bucket": "orders", "Key": "a"}))
    assert len(aws.requests) == 2


@pytest.mark.parametrize(
    "host",
    ["localstack:4566", "ec2-192-0-2-1.compute-1.amazonaws.com", "kms-1.elb.eu-west-1.amazonaws.com"],
)
def test_other_emulators_work(aws, meridian, host):
    aws.client(endpoint=f"http://{host}").list_keys()
    assert len(aws.requests) == 1


def test_meridian_on_a_host_name_of_aws_works(aws, unguarded, monkeypatch):
    url = "http://a1.execute-api.us-east-1.amazonaws.com"
    monkeypatch.setattr(meridian_kms._credentials, "_ask_helper", lambda _: {})  # which may look up the server
    with meridian_kms.Meridian(url, ""):
        aws.client(endpoint=url).list_keys()
        with refused():
            aws.client().list_keys()
    assert len(aws.requests) == 1


def test_setting_allows_aws(aws, unguarded, monkeypatch):
    monkeypatch.setenv("MERIDIAN_KEEP_CREDENTIALS", "1")
    with meridian_kms.start():
        aws.client().list_keys()
    assert len(aws.requests) == 1


def test_moto_works(aws, meridian):
    with pytest.importorskip("moto").mock_aws():
        assert aws.client(endpoint=f"https://{HOST}").list_keys()["Keys"] == []
    assert aws.requests == []


def test_vcr_replays_but_does_not_record(aws, unguarded, tmp_path):
    vcr = pytest.importorskip("vcr")
    with vcr.use_cassette(tmp_path / "recorded.yaml"):
        aws.client().list_keys()
    with meridian_kms.start():
        with vcr.use_cassette(tmp_path / "recorded.yaml"):
            aws.client().list_keys()
        with vcr.use_cassette(tmp_path / "new.yaml"), refused():
            aws.client().list_keys()
    assert len(aws.requests) == 1


def test_wrapped_method_keeps_its_parameters(meridian):
    parameters = inspect.getfullargspec(botocore.httpsession.URLLib3Session.send).args  # as RESPX reads them
    assert parameters == ["self", "request"]


def test_wrapped_coroutine_is_patched_with_an_async_mock(meridian):
    with mock.patch.object(pytest.importorskip("aiohttp").BaseConnector, "connect") as connect:
        assert isinstance(connect, mock.AsyncMock)


@pytest.mark.parametrize(
    ("package", "connection"),
    [
        ("Request = object", ""),
        ("Request = object", "class HTTPConnection: pass"),
        ("raise AttributeError('needs another h11')", ""),
        ("", "class HTTPConnection:\n    def handle_request(self, method, url): pass"),
    ],
    ids=["no class", "no method", "failing import", "other parameters"],
)
def test_old_library_is_skipped(tmp_path, package, connection):
    (tmp_path / "httpcore/_sync").mkdir(parents=True)
    (tmp_path / "httpcore/__init__.py").write_text(package)
    (tmp_path / "httpcore/_sync/connection.py").write_text(connection)
    program = "import meridian_kms; meridian_kms._guard.install()"
    if "handle_request" in connection:
        program += "; import httpcore._sync.connection as c; c.HTTPConnection().handle_request('GET', '/')"
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)

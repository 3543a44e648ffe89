"""Tests that a handle hides the user's logins from child processes. Each runs in a process without other handles."""

import http.server
import json
import os
import re
import subprocess
import sys
import threading
import time

import pytest

USERS_KEY = {"AWS_ACCESS_KEY_ID": "AKIAUSERSOWNKEY00001", "AWS_SECRET_ACCESS_KEY": "x"}

PRELUDE = """
import os, boto3, meridian_kms
MINE, HIDDEN = "AKIAUSERSOWNKEY00001", "hidden-by-meridian"
def signer():
    kms = boto3.Session().client("kms")  # reads the environment as a child process would
    assert kms.meta.endpoint_url == os.environ["STAND_IN"]
    return kms.list_keys()["NextMarker"]
"""


class StandIn(http.server.BaseHTTPRequestHandler):
    """Stands in for AWS, and responds with the access key and the Region of the request's signature."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        key, region = re.search("Credential=(.*?)/.*?/(.*?)/", self.headers["Authorization"]).groups()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"NextMarker": f"{key} in {region}"}).encode())


@pytest.fixture
def as_developer(tmp_path):
    """Returns a function that runs a script with a profile of the user's."""
    server = http.server.HTTPServer(("127.0.0.1", 0), StandIn)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    config = tmp_path / "config"
    config.write_text(
        "[profile dev]\nregion = eu-north-1\naws_access_key_id = AKIAUSERSOWNKEY00001\naws_secret_access_key = x\n"
        "[profile local]\nregion = us-west-2\naws_access_key_id = 222233334444\naws_secret_access_key = test\n"
        f"endpoint_url = {url}\n"
        "[profile settings]\nregion = us-west-2\nretry_mode = adaptive\n"
    )
    env = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    env.update(AWS_CONFIG_FILE=str(config), AWS_PROFILE="dev", AWS_ENDPOINT_URL=url, STAND_IN=url)

    def run(script, *command, **variables):
        (tmp_path / "test_it.py").write_text(PRELUDE + script)
        subprocess.run([sys.executable, *command, "test_it.py"], cwd=tmp_path, env={**env, **variables}, check=True)

    yield run
    server.shutdown()
    server.server_close()


def test_hidden_until_the_last_handle_stops(as_developer):
    as_developer("""
before = dict(os.environ)
assert signer() == f"{MINE} in eu-north-1"
first, second = meridian_kms.start(), meridian_kms.start()
assert meridian_kms._credentials.user_environment() == before
first.set_env()
first.stop()
assert signer() == f"{HIDDEN} in eu-north-1"
second.stop()
assert signer() == f"{MINE} in eu-north-1"
assert dict(os.environ) == before
""")


def test_fixture_hides_them(as_developer):
    script = """
def test_it(meridian):
    assert signer() == f"{HIDDEN} in eu-north-1"
"""
    as_developer(script, "-m", "pytest", "-q")


def test_default_session_does_not_keep_the_hidden_key(as_developer):
    as_developer("""
with meridian_kms.start():
    boto3.client("kms")
assert boto3.client("kms").list_keys()["NextMarker"] == f"{MINE} in eu-north-1"
""")


def test_unset_key_stays_unset(as_developer):
    as_developer("""
with meridian_kms.start():
    assert "AWS_ACCESS_KEY_ID" not in os.environ
""")


def test_key_that_appears_later_is_hidden_by_the_next_handle(as_developer):
    as_developer("""
with meridian_kms.start():
    os.environ.update(AWS_ACCESS_KEY_ID="AKIAUSERSOWNKEY00002", AWS_SECRET_ACCESS_KEY="x")  # as dotenv does
    with meridian_kms.start():
        assert signer() == f"{HIDDEN} in eu-north-1"
assert os.environ["AWS_ACCESS_KEY_ID"] == "AKIAUSERSOWNKEY00002"
""")


def test_key_of_an_identity_file_stays(as_developer, tmp_path):
    keys = "[{id: AKIAALICEEXAMPLE0001, secret: a-secret-for-tests}]"
    (tmp_path / "identity.yaml").write_text(f'accounts: [{{id: "111122223333", root: {{accessKeys: {keys}}}}}]')
    script = """
with meridian_kms.start():
    assert signer() == f"{HIDDEN} in eu-north-1"
    with meridian_kms.start(identity_file="identity.yaml"):
        assert signer() == "AKIAALICEEXAMPLE0001 in eu-north-1"
"""
    as_developer(script, **{**USERS_KEY, "AWS_ACCESS_KEY_ID": "AKIAALICEEXAMPLE0001"})


def test_copy_of_the_profiles_ends_with_a_killed_process(as_developer, tmp_path):
    script = """
import signal
meridian_kms.start()
os.symlink(os.environ["AWS_CONFIG_FILE"], "copy")
assert os.path.exists("copy")
os.kill(os.getpid(), signal.SIGKILL)
"""
    with pytest.raises(subprocess.CalledProcessError, match="SIGKILL"):
        as_developer(script)
    deadline = time.monotonic() + 120
    while (tmp_path / "copy").exists():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_setting_keeps_them(as_developer):
    script = """
with meridian_kms.start():
    assert signer() == f"{MINE} in eu-north-1"
"""
    as_developer(script, MERIDIAN_KEEP_CREDENTIALS="1")


def test_mock_that_ends_first_leaves_no_key_behind(as_developer):
    as_developer("""
os.environ["AWS_ACCESS_KEY_ID"] = MINE
with meridian_kms.start():
    del os.environ["AWS_ACCESS_KEY_ID"]
assert "AWS_ACCESS_KEY_ID" not in os.environ
""")


def test_every_handle_hides_them(as_developer):
    as_developer("""
before = dict(os.environ)
first = meridian_kms.start()
os.environ.update(before)
assert signer() == f"{MINE} in eu-north-1"
second, third = meridian_kms.start(), meridian_kms.start()
assert meridian_kms._credentials.user_environment() == before
first.stop()
second.stop()
assert signer() == f"{HIDDEN} in eu-north-1"
third.stop()
assert dict(os.environ) == before
""", **USERS_KEY)


def test_every_test_with_a_handle_finds_them_hidden(as_developer):
    script = """
import pytest
def test_puts_the_key_back(meridian):
    os.environ["AWS_ACCESS_KEY_ID"] = MINE
    assert signer() == f"{MINE} in eu-north-1"
def test_own_handle(meridian):
    assert signer() == f"{HIDDEN} in eu-north-1"
def test_handle_of_the_session(meridian_process):
    assert signer() == f"{HIDDEN} in eu-north-1"
@pytest.fixture
def own_key(meridian_process, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIAALICEEXAMPLE0001")
def test_own_key(own_key):
    assert signer() == "AKIAALICEEXAMPLE0001 in eu-north-1"
"""
    as_developer(script, "-m", "pytest", "-q", **USERS_KEY)


def test_key_from_collection_is_hidden_after_a_mock(as_developer):
    script = """
import pytest
from unittest import mock
os.environ.update(AWS_ACCESS_KEY_ID=MINE, AWS_SECRET_ACCESS_KEY="x")  # as dotenv does

class TestMocked:
    @pytest.fixture(scope="class", autouse=True)
    def fake_key(self):
        with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="testing"):
            yield

    def test_without_handle(self):
        assert os.environ["AWS_ACCESS_KEY_ID"] == "testing"

    def test_first_handle(self, meridian):
        assert os.environ["AWS_ACCESS_KEY_ID"] == "testing"

def test_later(meridian):
    assert signer() == f"{HIDDEN} in eu-north-1"
"""
    as_developer(script, "-m", "pytest", "-q")


@pytest.mark.parametrize("profile", ["role", "settings"])
def test_cached_role_session_is_not_used(as_developer, tmp_path, profile):
    role = "arn:aws:iam::111122223333:role/admin"
    with open(tmp_path / "config", "a") as config:
        config.write(f"[profile role]\nrole_arn = {role}\nsource_profile = dev\n")
    web_identity = {"AWS_ROLE_ARN": role, "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "config")}
    script = """
def cache_key():  # the name of the session's file in ~/.aws/cli/cache
    return boto3.Session().get_credentials()._refresh_using.__self__._cache_key
users = cache_key()
assert cache_key() == users
with meridian_kms.start():
    assert cache_key() != users
"""
    as_developer(script, AWS_PROFILE=profile, **(web_identity if profile == "settings" else {}))


def test_redirect_and_later_handle_keep_their_keys(as_developer):
    as_developer("""
first = meridian_kms.start(account="111111111111")
os.environ["AWS_ACCESS_KEY_ID"] = MINE
first.set_env()
with meridian_kms.start():
    assert os.environ["AWS_ACCESS_KEY_ID"] == "111111111111"
    first.stop()
    assert signer() == f"{HIDDEN} in eu-north-1"
""", **USERS_KEY)


def test_handle_that_outlives_moto_leaves_no_key_behind(as_developer):
    as_developer("""
from unittest import mock
before = dict(os.environ)
with meridian_kms.start():
    with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="FOOBARKEY", AWS_SECRET_ACCESS_KEY="FOOBARSECRET"):
        second = meridian_kms.start()
    second.stop()
assert dict(os.environ) == before
""")


def test_key_that_a_mock_puts_back_is_hidden(as_developer):
    as_developer("""
from unittest import mock
with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="FOOBARKEY"):
    first = meridian_kms.start()
with first, meridian_kms.start():
    assert signer() == f"{HIDDEN} in eu-north-1"
""", **USERS_KEY)


def test_other_credentials_and_settings_stay(as_developer):
    as_developer("""
del os.environ["AWS_ENDPOINT_URL"]
boto3.setup_default_session(profile_name="local")
os.environ["AWS_ACCESS_KEY_ID"] = "444455556666"
os.environ["AWS_SECRET_ACCESS_KEY"] = "test"
with meridian_kms.start():
    assert boto3.client("kms").list_keys()["NextMarker"] == "222233334444 in us-west-2"
    assert boto3.Session().get_credentials().access_key == "444455556666"
    settings = boto3.Session(profile_name="settings")
    assert settings.get_credentials() is None
    assert settings.client("kms").meta.config.retries["mode"] == "adaptive"
    copy = os.environ["AWS_CONFIG_FILE"]
assert not os.path.exists(copy)
""")

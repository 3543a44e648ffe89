"""Tests of the installed package. `make examples` runs them."""

import dataclasses
import datetime
import http.server
import subprocess
import threading

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from meridian_kms import ControlError, Meridian, Rule

pytest_plugins = ["pytester"]

SEEDED_KEY = "11111111-2222-4333-8444-555555555555"


def client(meridian, region="us-east-1"):
    return boto3.client("kms", config=Config(retries={"total_max_attempts": 1}), **meridian.config(region))


def state(meridian):
    routes = ("/lag", "/throttle", "/consistency", "/partitions")
    rules = [rule["id"] for rule in meridian._request("GET", "/rules")["rules"]]
    return [meridian._request("GET", route) for route in routes], rules, meridian.run("faults", "-o", "json")


@pytest.fixture
def attached(meridian, pytester, monkeypatch):
    """Run a test file in another pytest process that attaches to this test's server."""
    monkeypatch.setenv("MERIDIAN_ENDPOINT", meridian.url)

    def run(source, *args):
        pytester.makepyfile(test_inner=source)
        return pytester.runpytest_subprocess(*args)

    return run


def test_faults_end_with_the_test_and_others_remain(meridian, attached):
    meridian.add_rule("throttle", operation="Sign", optional=True)
    meridian.partition("us-east-1", "eu-west-1", one_way=True)
    meridian.set_lag(latency="5s", message_class="material")
    before = state(meridian)
    attached("""
        def test_fails_with_faults(meridian):
            meridian.add_rule("error", error="KMSInternalException", account="*")
            meridian.partition("eu-west-1", "us-east-1")
            meridian.run("partition", "eu-west-1", "ap-southeast-2")
            meridian.run("lag", "set", "aws-like")
            meridian.run("delay", "us-east-1", "eu-west-1", "--latency", "1ms")
            meridian.run("throttle", "aws")
            meridian.run("eventual-consistency", "1s")
            meridian.set_throttle("aws")
            meridian.set_eventual_consistency("2s")
            meridian.run("sync", "pause", "eu-west-1")
            meridian.stop_region("eu-west-1")
            meridian.run("-o", "json", "kill", "us-east-1")
            raise Exception("all faults set")
    """).stdout.fnmatch_lines(["E * Exception: all faults set", "*= 1 failed in *"])
    assert state(meridian) == before
    assert "syncPaused" not in meridian.run("status", "-o", "json")
    for region in ("us-east-1", "eu-west-1"):
        assert client(meridian, region).list_keys()["Keys"] == []


def test_region_stopped_by_another_test_stays_stopped(meridian):
    meridian.stop_region("eu-west-1")
    other = Meridian(meridian.url, meridian.folder)
    other.stop_region("eu-west-1")
    other.heal()
    with pytest.raises(ClientError, match="KMSInternalException"):
        client(meridian, "eu-west-1").list_keys()


def test_mistakes_fail_the_test(attached):
    result = attached("""
        import pytest

        def test_unmatched(meridian):
            meridian.add_rule("throttle", operation="Decrypt")

        def test_optional(meridian):
            meridian.add_rule("throttle", operation="Decrypt", optional=True)

        @pytest.mark.meridian(region="us-west-2")
        def test_unknown_option(meridian): pass

        @pytest.mark.meridian(regions=["nowhere"])
        def test_start_failure(meridian): pass
    """)
    result.assert_outcomes(passed=1, failed=1, errors=2)
    result.stdout.fnmatch_lines(
        ["E *unknown meridian option 'region'*", "E *StartError*code 2*", 'E *"nowhere"*', "E *no request matched*Decrypt*"]
    )


def test_accounts_differ_although_tests_seed_random(attached):
    attached("""
        import random
        import pytest

        seen = set()

        @pytest.fixture(autouse=True)
        def seed_random():
            random.seed(0)

        def test_new(meridian):
            assert meridian.account not in seen
            seen.add(meridian.account)
    """, "--keep-duplicates", "test_inner.py", "test_inner.py").assert_outcomes(passed=2)


def test_account_seed_repeats_accounts(attached, monkeypatch, pytester):
    monkeypatch.setenv("MERIDIAN_ACCOUNT_SEED", "1")
    for _ in range(2):
        attached("""
            def test_a(meridian): print(meridian.account, file=open("accounts", "a"))
            def test_b(meridian): print(meridian.account, file=open("accounts", "a"))
        """)
    a, b, *again = (pytester.path / "accounts").read_text().split()
    assert a != b
    assert again == [a, b]


def test_account_seed_gives_a_rerun_a_new_account(attached, monkeypatch, pytester):
    monkeypatch.setenv("MERIDIAN_ACCOUNT_SEED", "1")
    attached("""
        def test_a(meridian): print(meridian.account, file=open("accounts", "a"))
    """, "--keep-duplicates", "test_inner.py", "test_inner.py")
    first, rerun = (pytester.path / "accounts").read_text().split()
    assert first == "842300209232"  # as in every release, because users' snapshots contain it
    assert rerun != first


def test_files_and_sharing(attached, pytester):
    pytester.makefile(".yaml", keys=f"keys: [{{keyId: {SEEDED_KEY}, aliases: [alias/seeded]}}]")
    pytester.makefile(".yaml", identity="developmentKeys: false")
    pytester.makeini("[pytest]\nmeridian_seed_file = keys.yaml")
    attached(f"""
        import pytest

        def test_shared(meridian, meridian_process):
            assert meridian.url == meridian_process.url
            assert "{SEEDED_KEY}" in meridian.run("describe", "alias/seeded")

        @pytest.mark.meridian(private=True, identity_file="identity.yaml", flags=["--fixed-clock", "2030-01-31"])
        def test_private(meridian, meridian_process):
            assert meridian.url != meridian_process.url
            assert meridian.advance_clock("1d").isoformat() == "2030-02-01T00:00:00+00:00"
    """).assert_outcomes(passed=2)


def test_rules_and_calls_are_per_account(meridian):
    rule = meridian.add_rule("throttle", operation="ListKeys")
    client(dataclasses.replace(meridian, account="111111111111")).list_keys()
    with pytest.raises(ClientError, match="ThrottlingException"):
        client(meridian).list_keys()
    rule.remove()
    client(meridian, "eu-west-1").list_keys()
    assert rule.hits == 1
    assert [(call.region, call.error) for call in meridian.calls()] == [("us-east-1", "ThrottlingException"), ("eu-west-1", "")]
    assert len(meridian.calls(region="eu-west-1")) == 1


def test_rule_with_lists_caller_and_duration(meridian):
    rule = meridian.add_rule(
        "error",
        error="ServiceUnavailable",
        operation=["Sign", "ListKeys"],
        region=("us-east-1", "eu-west-1"),
        caller="arn:aws:iam::111111111112:root",
        duration=datetime.timedelta(hours=1),
    )
    client(meridian).list_keys()
    with pytest.raises(ClientError, match="ServiceUnavailable"):
        client(dataclasses.replace(meridian, account="111111111112"), "eu-west-1").list_keys()
    assert '"for": "3600.000000s"' in repr(rule)


def test_incomplete_calls_raise(meridian, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("meridian_kms._controls.request", lambda *_: {"calls": [], "dropped": 1, "last": 20000})
        with pytest.raises(ControlError, match="incomplete"):
            meridian.calls()


def test_run(meridian):
    kms = client(meridian)
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.create_alias(AliasName="alias/x", TargetKeyId=key)
    assert key in meridian.run("describe", "alias/x")
    assert key in Meridian(meridian.url, meridian.folder, meridian.account).run("describe", "alias/x")
    with pytest.raises(subprocess.CalledProcessError, match="no alias alias/y"):
        meridian.run("describe", "alias/y")


def test_clock_and_errors(meridian):
    before = meridian.now()
    assert meridian.advance_clock(datetime.timedelta(days=30)) - before >= datetime.timedelta(days=30)
    with pytest.raises(ControlError, match="mars-east-1"):
        meridian.stop_region("mars-east-1")


def test_setup_marks_its_block(meridian, monkeypatch):
    events = []

    class Explore(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            events.append(self.path)
            self.send_response(204)
            self.end_headers()

    with meridian.setup():
        events.append("not explored")
    with http.server.HTTPServer(("127.0.0.1", 0), Explore) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        monkeypatch.setenv("MERIDIAN_EXPLORE_URL", f"http://127.0.0.1:{server.server_port}")
        with pytest.raises(KeyError), meridian.setup():
            events.append("explored")
            raise KeyError
        server.shutdown()
    query = f"?account={meridian.account}"
    assert events == ["not explored", f"/setup/begin{query}", "explored", f"/setup/end{query}"]


def test_wait_reports_a_rotation_in_progress(meridian, capsys):
    kms = client(meridian)
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    meridian.wait_converged()
    assert capsys.readouterr().err == ""
    meridian.set_lag("aws-like")
    kms.rotate_key_on_demand(KeyId=key)
    meridian.wait_converged()
    assert f"rotation is still in progress ({key})" in capsys.readouterr().err


def test_rule_that_a_command_removed_must_have_matched(attached):
    source = """
        import boto3, pytest

        @pytest.mark.parametrize("operation", ["ListKeys", "Decrypt"])
        def test_rule(meridian, operation):
            rule = meridian.add_rule("latency", operation=operation, latency="1ms")
            boto3.client("kms", **meridian.config()).list_keys()
            meridian.run("rule", "remove", rule.id)
    """
    result = attached(source)
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*no request matched*Decrypt*"])


def test_hits_that_the_server_does_not_know_are_not_zero(meridian):
    rule = Rule(meridian.url, {"id": "r999999"}, optional=False)
    rule.remove()
    with pytest.raises(RuntimeError, match="r999999 are unknown"):
        _ = rule.hits


def test_default_region_on_a_shared_server(attached):
    source = """
        import os, pytest

        @pytest.mark.meridian(regions=["eu-west-1", "us-east-1"])
        def test_region(meridian_env):
            assert meridian_env.url == os.environ["MERIDIAN_ENDPOINT"]
            assert os.environ["AWS_DEFAULT_REGION"] == "eu-west-1"
    """
    attached(source).assert_outcomes(passed=1)

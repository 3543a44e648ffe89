"""Tests of set_env. They check a client's endpoint before they send anything with it."""

import os

import boto3
import botocore
import meridian_kms
import pytest

pytest_plugins = ["pytester"]

ELSEWHERE = "http://127.0.0.1:1"


@pytest.fixture
def developer(meridian, monkeypatch, tmp_path):
    """A developer's environment, in which a closed local port stands for AWS. Returns the host server."""
    (tmp_path / "config").write_text("[default]\nignore_configured_endpoint_urls = true\n[profile production]\n")
    variables = {
        "AWS_CONFIG_FILE": str(tmp_path / "config"),
        "AWS_PROFILE": "production",
        "AWS_ACCESS_KEY_ID": "production",
        "AWS_SECRET_ACCESS_KEY": "production",
        "AWS_SESSION_TOKEN": "production",
        "AWS_CREDENTIAL_EXPIRATION": "2000-01-01T00:00:00Z",
        "AWS_ENDPOINT_URL_KMS": ELSEWHERE,
        "AWS_ENDPOINT_URL_S3": ELSEWHERE,
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true",
        "AWS_USE_FIPS_ENDPOINT": "true",
        "AWS_KMS_KEY_ID": "alias/orders",
        "http_proxy": ELSEWHERE,
        "no_proxy": "internal",
        "MERIDIAN_ENDPOINT": meridian.url,
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(boto3, "DEFAULT_SESSION", boto3.Session())
    return meridian


def create_key(url):
    kms = boto3.client("kms")
    assert kms.meta.endpoint_url == url
    return kms.create_key()["KeyMetadata"]["Arn"]


def test_redirects_and_restores(developer):
    before = dict(os.environ)
    session = boto3.DEFAULT_SESSION
    for account in ("111111111111", "222222222222"):
        with meridian_kms.start(account=account) as meridian:
            meridian.set_env("eu-west-1")
            meridian.heal()
            assert create_key(developer.url).startswith(f"arn:aws:kms:eu-west-1:{account}:")
            assert boto3.client("s3").meta.endpoint_url == developer.url
            assert boto3.DEFAULT_SESSION.get_credentials().token is None
            assert os.environ["AWS_KMS_KEY_ID"] == "alias/orders"
            assert os.environ["NO_PROXY"] == "internal,127.0.0.1"
        assert os.environ.items() ^ before.items() == set()
        assert boto3.DEFAULT_SESSION is session


def test_handles_may_stop_in_any_order(developer):
    before = dict(os.environ)
    first = meridian_kms.start(account="111111111111")
    second = meridian_kms.start(account="222222222222")
    first.set_env()
    second.set_env()
    first.stop()
    assert ":222222222222:" in create_key(developer.url)
    second.stop()
    assert os.environ.items() ^ before.items() == set()


def test_fixture_ends_with_a_failed_test(developer, pytester):
    pytester.makepyfile("""
        import os
        import pytest

        @pytest.mark.meridian(regions=["eu-west-1"], private=True)
        def test_redirected(meridian_env):
            raise Exception("Region " + os.environ["AWS_DEFAULT_REGION"])

        def test_restored(meridian):
            assert os.environ["AWS_PROFILE"] == "production"
    """)
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["E * Exception: Region eu-west-1"])


def test_old_botocore_is_rejected(meridian, monkeypatch):
    monkeypatch.setattr(botocore, "__version__", "1.30.1")
    with pytest.raises(RuntimeError, match="ignores AWS_ENDPOINT_URL"):
        meridian.set_env()


def test_sessions_share_only_their_models(developer):
    sessions = []
    for region in ("us-east-1", "eu-west-1"):
        with meridian_kms.start() as meridian:
            meridian.set_env(region)
            kms = boto3.client("kms")
            assert kms.meta.region_name == region
            assert boto3.DEFAULT_SESSION.get_credentials().access_key == meridian.account
            loader = boto3.DEFAULT_SESSION._session.get_component("data_loader")
            sessions.append((boto3.DEFAULT_SESSION, loader.load_service_model("kms", "service-2")))
            assert len(loader.search_paths) == len(set(loader.search_paths))
    assert sessions[0][0] is not sessions[1][0]
    assert sessions[0][1] is sessions[1][1]

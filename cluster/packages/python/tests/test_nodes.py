"""Tests of the option nodes and of consistency checks."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

import boto3
import meridian_kms
import pytest
from meridian_kms import CommandError, ConsistencyError, ControlError, StartError

US, EU = "us-east-1", "eu-west-1"


@pytest.fixture(autouse=True)
def keep_recordings_in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


def faults(meridian):
    return [fault["kind"] for fault in json.loads(meridian.run("faults", "-o", "json"))]


@pytest.mark.meridian(nodes=3, regions=[US])
def test_attached_handle_ends_its_faults_after_the_leader_has_moved(meridian, monkeypatch, tmp_path):
    monkeypatch.setenv("MERIDIAN_ENDPOINT", meridian.url)
    with meridian_kms.start() as attached:
        with attached.check_consistency():
            boto3.client("kms", **attached.config()).create_key()
            assert attached.node_config(f"{US}/follower") == attached.node_config(attached.followers(US)[0])
            attached.partition(f"{US}/leader", US)
            [follower] = attached.followers(US)
            attached.pause(follower)
            assert faults(meridian) == ["partition", "paused"]
            attached.resume(follower)
            attached.kill(US)
            assert faults(meridian) == ["partition", "stopped"]
        assert faults(meridian) == []
    assert list(tmp_path.iterdir()) == []


@pytest.mark.meridian(nodes=1, regions=[US])
def test_lost_write_fails_the_check(meridian, tmp_path):
    kms = boto3.client("kms", **meridian.config())
    disk, earlier = os.path.join(meridian.folder, US), tmp_path / "earlier"
    with pytest.raises(ConsistencyError, match="DisableKey left it Disabled") as failure, meridian.check_consistency():
        key = kms.create_key()["KeyMetadata"]["KeyId"]
        meridian.kill(US)
        shutil.copytree(disk, earlier, ignore=shutil.ignore_patterns("*.sock"))
        meridian.start_node(US)
        kms.disable_key(KeyId=key)
        meridian.kill(US)
        shutil.rmtree(disk)
        shutil.move(earlier, disk)
        shutil.rmtree(os.path.join(meridian.folder, "watermarks"))  # or the node would not start
    for label in ("recording", "report"):
        assert os.path.isfile(re.search(f"^{label}: (.+)", str(failure.value), re.MULTILINE)[1])
    assert "DisableKey left it Disabled" in meridian.verdicts()[0]["violation"]


@pytest.mark.meridian(nodes=3, regions=[US])
def test_failed_block_keeps_its_evidence(meridian, capsys, tmp_path):
    with pytest.raises(ZeroDivisionError), meridian.check_consistency():
        boto3.client("kms", **meridian.pinned_config(f"{US}/2")).create_key()
        raise ZeroDivisionError
    [kept] = tmp_path.iterdir()
    assert sorted(os.listdir(kept)) == ["run.jsonl", "run.jsonl.html", "run.jsonl.logs"]
    output = capsys.readouterr().err
    assert f"logs: {kept}" in output
    assert f"judged {meridian.verdicts()[0]['coverage']['judged']} of" in output
    assert output.count(" acknowledged, ") == 4
    assert output.index(" answered calls") < output.index(" acknowledged, ")


@pytest.mark.meridian(private=True, regions=[US])
def test_skipped_block_leaves_nothing(meridian, tmp_path):
    for skip in (pytest.skip.Exception, pytest.xfail.Exception, unittest.SkipTest):
        with pytest.raises(skip), meridian.check_consistency():
            boto3.client("kms", **meridian.config()).create_key()
            raise skip("the test's reason")
        assert list(tmp_path.iterdir()) == []


def test_private_tests_start_no_shared_server(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmeridian_flags = --fails-the-shared-server\n")
    (tmp_path / "test_private.py").write_text(
        "import pytest\n"
        "@pytest.mark.meridian(private=True, flags=[])\n"
        "def test_it(meridian, meridian_process):\n"
        "    assert meridian.now()\n"
        "    assert meridian.url in repr(meridian)\n"
        "    assert 'on demand' in repr(meridian_process)\n"
    )
    result = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 passed" in result.stdout


def test_process_fixture_is_a_meridian_if_every_test_is_private(tmp_path):
    (tmp_path / "test_private.py").write_text(
        "import dataclasses, meridian_kms, pytest\n"
        f"@pytest.mark.meridian(private=True, regions=[{US!r}])\n"
        "def test_it(meridian, meridian_process):\n"
        "    assert type(meridian_process) is meridian_kms.Meridian\n"
        "    assert not hasattr(meridian_process, 'uri')\n"
        "    derived = dataclasses.replace(meridian_process)\n"
        "    assert derived == meridian_process\n"
        "    assert derived.url != meridian.url\n"
        "    assert derived.now()\n"
    )
    result = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 passed" in result.stdout


@pytest.mark.meridian(private=True, regions=[US])
def test_failed_check_does_not_hide_the_tests_failure(meridian, capsys):
    with pytest.raises(pytest.fail.Exception, match="the test's own"), meridian.check_consistency():
        pytest.fail("the test's own")
    assert capsys.readouterr().err.startswith("the consistency check failed too: nothing was judged")


@pytest.mark.meridian(private=True, regions=[US, EU])
def test_recording_is_stopped_and_checked_without_convergence(meridian, tmp_path):
    kms, recording = boto3.client("kms", **meridian.config()), str(tmp_path / "run.jsonl")
    meridian.run("record", "start", recording)
    meridian.partition(US, EU)
    kms.replicate_key(KeyId=kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"], ReplicaRegion=EU)
    with pytest.raises(CommandError, match="the active recording is"):
        meridian.run("record", "finish", "another.jsonl")

    with pytest.raises(CommandError, match="active faults: partition") as failure:
        meridian.run("record", "finish", recording, "--timeout=100ms")
    assert failure.value.returncode == 3
    assert "judged 2 of 2" in failure.value.stdout
    with pytest.raises(CommandError, match="no recording is active"):
        meridian.run("record")


def test_cluster_has_seeded_keys_and_stale_reads_and_is_deleted(tmp_path):
    seed, key = tmp_path / "keys.yaml", "11111111-2222-4333-8444-555555555555"
    seed.write_text(f"keys:\n  - keyId: {key}\n")
    with meridian_kms.start(nodes=1, regions=[US], seed_file=seed) as meridian, meridian.check_consistency():
        kms = boto3.client("kms", **meridian.config())
        meridian.add_rule("stale-read", operation="DescribeKey", after="DisableKey", count=1)
        kms.disable_key(KeyId=key)
        assert kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "Enabled"
    assert not os.path.exists(os.path.dirname(meridian.folder))


@pytest.mark.parametrize("method", ["kill", "pause", "resume", "isolate"])
def test_node_faults_name_the_option(meridian, method):
    with pytest.raises(ControlError, match="nodes=3"):
        getattr(meridian, method)(meridian.leader(US))


def test_flag_of_serve_is_rejected():
    with pytest.raises(StartError, match=r"--fixed-ids; it is a flag of .*serve"):
        meridian_kms.start(nodes=3, flags=["--fixed-ids=a"])


@pytest.mark.parametrize("nodes", [0, True, "3"])
def test_nodes_must_be_a_positive_number(nodes):
    with pytest.raises(TypeError, match="option nodes"):
        meridian_kms.start(nodes=nodes)


@pytest.mark.meridian(private=True, regions=[US, EU])
def test_partition_takes_no_list(meridian):
    for end in (f"{US},us-west-2", f"{US}/majority"):
        with pytest.raises(ControlError, match="takes no list"):
            meridian.partition(EU, end)


@pytest.mark.meridian(private=True, regions=[US, EU])
def test_timed_partition_does_not_become_permanent(meridian):
    before = meridian.run("faults")
    meridian.run("partition", US, EU, "--for", "1h")

    meridian.partition(EU, US)
    meridian.heal()
    assert meridian.run("faults") == before


@pytest.mark.meridian(nodes=1, regions=[US])
def test_failure_recommends_no_command_on_the_data_directory(meridian, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(ConsistencyError, match="exited during startup") as failure, meridian.check_consistency():
        meridian.run("record", "stop")  # spares the check its wait for convergence
        meridian.kill(f"{US}/1")
        with open(f"{meridian.folder}/{US}/1/keystore", "w") as key_ring:
            key_ring.write("damaged")
    assert "`" not in str(failure.value)

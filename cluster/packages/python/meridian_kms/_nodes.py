"""The methods of `Meridian` for chaos and consistency tests: single nodes, and checked recordings."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import sys
import tempfile
import time
import unittest
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import quote

from ._api import ControlError, without_advice
from ._command import CommandError, CommandLine
from ._controls import Controls

_LEADER_TIMEOUT_SECONDS = 30
_POLL_SECONDS = 0.05
_SUMMARY = re.compile("^judged .*", re.MULTILINE | re.DOTALL)  # the coverage and the counts of writes


class ConsistencyError(AssertionError):
    """A recording has a violation, or its check was inconclusive. The message names the files that were kept."""


class NodeControls(Controls):
    """A node is named as in "us-east-1/2", "us-east-1/leader" or "us-east-1/follower"."""

    _verdicts: list[dict[str, Any]]

    def leader(self, region: str = "us-east-1") -> str:
        """Wait up to 30 seconds until a majority confirms a Region's leader, and return its name."""
        return str(self._await_leader(region)["leader"])

    def followers(self, region: str = "us-east-1") -> list[str]:
        """Wait for a leader, and return the Region's other voters that are running and not isolated."""
        _require_peers(self._request("GET", "/status"), region, "followers")
        return list(self._await_leader(region)["followers"])

    def kill(self, node: str) -> None:
        """Send SIGKILL to a node, or to all nodes of a Region."""
        self._take_down("kill", node)

    def start_node(self, node: str) -> None:
        """Start a killed node, and wait until it is ready."""
        self._bring_back("start", node)

    def pause(self, node: str) -> None:
        """Send SIGSTOP to a node, or to all nodes of a Region."""
        self._take_down("pause", node)

    def resume(self, node: str) -> None:
        """Send SIGCONT to a paused node."""
        _require_processes(self._request("GET", "/status"), "resume")
        self._bring_back("resume", node)

    def isolate(self, node: str) -> None:
        """Partition a node from all other nodes, until `heal`. Clients can still reach it."""
        name = self._node(node)["name"]
        status = self._request("GET", "/status")
        _require_peers(status, region_of(name), "isolate")
        for region in status["regions"]:
            self.partition(name, region["region"])

    @contextlib.contextmanager
    def check_consistency(self) -> Iterator[None]:
        """Record a `with` block's requests. Then heal, wait for convergence, and check the recording.

        Raise ConsistencyError unless the check passes. If the block itself raises, the check's failure is printed instead.
        After either failure, the recording, a report and the nodes' logs are kept.
        """
        __tracebackhide__ = True
        if not os.path.isdir(self.folder):
            raise ControlError("check_consistency needs the server's data directory: use the option nodes=3")
        cli = CommandLine(self.folder, self.account)
        directory = tempfile.mkdtemp(prefix="meridian-check-")
        recording = os.path.join(directory, "run.jsonl")
        try:
            cli.run(["record", "start", recording])
        except CommandError:
            shutil.rmtree(directory)
            raise

        try:
            yield
        except BaseException as error:  # pytest.fail raises no Exception
            if failure := self._finish_recording(cli, recording, keep=not _is_skip(error)):
                print(f"the consistency check failed too: {failure}", file=sys.stderr)
            raise
        if failure := self._finish_recording(cli, recording, keep=False):
            raise ConsistencyError(f"the consistency check failed: {failure}")

    def verdicts(self) -> list[dict[str, Any]]:
        """Return the verdicts of the last `check_consistency`, passed or not, as `meridian check -o json` prints them."""
        return list(self._verdicts)

    def _finish_recording(self, cli: CommandLine, recording: str, keep: bool) -> str:
        """Heal, check the recording, and describe what failed. Unless `keep` is set, delete a recording that passes."""
        failure = ""
        try:
            self.heal()
        except (ControlError, CommandError) as error:
            failure = f"cannot end the test's faults: {without_advice(error)}\n"
            keep = True

        verdicts = pathlib.Path(f"{recording}.verdicts")
        result = cli.execute(["record", "finish", recording, f"--verdicts={verdicts}", f"--keep={keep}"])
        self._verdicts.clear()
        with contextlib.suppress(OSError, ValueError):  # the command's output says why it wrote none
            self._verdicts.extend(json.loads(verdicts.read_bytes()))
            verdicts.unlink()

        if result.returncode != 0:
            output = (result.stderr + result.stdout).strip()  # standard error begins with the reason
            return failure + (output or f"meridian record finish exited with {result.returncode}")
        sys.stderr.writelines(_SUMMARY.findall(result.stdout))
        if failure:
            return (failure + result.stderr).strip()
        sys.stderr.write(result.stderr)
        if not keep:
            shutil.rmtree(os.path.dirname(recording))
        return ""

    def _await_leader(self, region: str) -> Any:
        deadline = time.monotonic() + _LEADER_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            leadership = self._request("GET", f"/regions/{quote(region, safe='')}/leader")
            if leadership["leader"]:
                return leadership
            time.sleep(_POLL_SECONDS)
        raise ControlError(f"{region} has no leader after {_LEADER_TIMEOUT_SECONDS}s: a majority must be running and connected")

    def _node(self, name: str) -> Any:
        region = region_of(name)
        if name == f"{region}/leader":
            name = self.leader(region)
        elif name == f"{region}/follower":
            name = self._follower(region)
        nodes = {node["name"]: node for node in _region(self._request("GET", "/status"), region)["nodes"]}
        if name not in nodes:
            raise ControlError(f"there is no node {name!r}, only {', '.join(nodes)}: see the option nodes")
        return nodes[name]

    def _follower(self, region: str) -> str:
        """Return the node that the server means by REGION/follower. Unlike those of `followers`, it may be isolated."""
        leader = self.leader(region)
        for node in _region(self._request("GET", "/status"), region)["nodes"]:
            if node["name"] != leader and node["state"] == "running" and not node.get("readReplica"):
                return str(node["name"])
        raise ControlError(f"{region} has no running follower: see the option nodes")

    def _take_down(self, action: str, target: str) -> None:
        status = self._request("GET", "/status")
        _require_processes(status, action)
        affected = self._request("POST", f"/nodes/{action}", {"nodes": [target]})["nodes"]
        for node in _region(status, region_of(target))["nodes"]:
            if node["name"] in affected and node["state"] == "running":  # an earlier fault is not ours to end
                self._faults.add(f"node {node['name']}", functools.partial(self.start_node, node["name"]))  # also resumes

    def _bring_back(self, action: str, target: str) -> None:
        for name in self._request("POST", f"/nodes/{action}", {"nodes": [target]})["nodes"]:
            self._faults.forget(f"node {name}")


def region_of(node: str) -> str:
    return node.partition("/")[0]


def _is_skip(error: BaseException) -> bool:
    """Report whether an exception ends a test without failing it."""
    pytest = sys.modules.get("pytest")  # it need not be installed
    if pytest and isinstance(error, (pytest.skip.Exception, pytest.xfail.Exception)):
        return True
    return isinstance(error, unittest.SkipTest)


def _region(status: Mapping[str, Any], name: str) -> Any:
    regions = {region["region"]: region for region in status["regions"]}
    if name not in regions:
        raise ControlError(f"there is no Region {name!r}, only {', '.join(regions)}: see the option regions")
    return regions[name]


def _require_processes(status: Mapping[str, Any], method: str) -> None:
    if status.get("frontPid") == status["supervisorPid"]:
        raise ControlError(f"{method} needs a process for each node, but this server has only one: use the option nodes=3")


def _require_peers(status: Mapping[str, Any], region: str, method: str) -> None:
    if len(_region(status, region)["nodes"]) == 1:
        raise ControlError(f"{method} needs several nodes, but {region} has only one: use the option nodes=3")

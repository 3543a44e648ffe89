"""Runs meridian commands, and finds the faults that they set."""

from __future__ import annotations

import json
import os
import pathlib
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Sequence

from ._credentials import user_environment

# Commands whose effect `meridian status` shows and another command reverses.
FAULT_COMMANDS = frozenset({"kill", "stop", "pause", "partition", "delay", "drop", "duplicate", "sync"})


class CommandError(subprocess.CalledProcessError):
    """A meridian command failed. The message includes the command's standard error."""

    def __str__(self) -> str:
        return f"{super().__str__()}\n{self.stderr.strip()}"


class CommandLine:
    """The meridian binary, bound to a cluster and an account."""

    def __init__(self, folder: str, account: str) -> None:
        self._prefix = [program(), "--data", folder]
        self._account = account

    def run(self, command: Sequence[str]) -> str:
        result = self.execute(command)
        if result.returncode != 0:
            raise CommandError(result.returncode, result.args, result.stdout, result.stderr)
        sys.stderr.write(result.stderr)
        return result.stdout

    def access_code(self) -> str:
        address: str = json.loads(self.run(["console", "-o", "json"]))["address"]
        return address.partition("#code=")[2]

    def repairs(self) -> set[tuple[str, ...]]:
        """Return the commands that would end the cluster's node and network faults."""
        result = self.execute(["status", "-o", "json"])
        if not result.stdout:  # an unhealthy cluster has a nonzero exit code, but still a status
            raise CommandError(result.returncode, result.args, result.stdout, result.stderr)
        status = json.loads(result.stdout)
        faults = json.loads(self.run(["faults", "-o", "json"]))
        verbs = {"stopped": "start", "paused": "resume"}
        nodes = [node for region in status["regions"] for node in region["nodes"]]
        return {
            *((verbs[node["state"]], node["name"]) for node in nodes if node["state"] in verbs),
            *(("faults", "remove", fault["id"]) for fault in faults if fault["b"]),
            *(("sync", "resume", region) for region in status.get("syncPaused", ())),
        }

    def repair(self, command: tuple[str, ...]) -> None:
        """Run one of `repairs`, unless the test has already ended that fault."""
        if command in self.repairs():
            self.run(command)

    def execute(self, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
        env = {**user_environment(), "MERIDIAN_ACCOUNT": self._account}
        return subprocess.run([*self._prefix, *command], capture_output=True, text=True, env=env, check=False)


def find_program() -> str | None:
    """Look where pip installs scripts, also with --target or --user, and then in PATH."""
    places = [
        sysconfig.get_path("scripts"),
        str(pathlib.Path(__file__).parent.with_name("bin")),
        sysconfig.get_path("scripts", "posix_user"),
        os.environ.get("PATH", ""),
    ]
    return shutil.which("meridian", path=os.pathsep.join(places))


def program() -> str:
    from . import PROGRAM  # imported at each use, because callers may assign it

    if PROGRAM is None:
        raise FileNotFoundError("the meridian binary is not installed: reinstall the package, or add it to PATH")
    return PROGRAM


def words(command: Sequence[str]) -> list[str]:
    """Return the command without the global flags that may precede its name."""
    rest = list(map(str, command))
    while rest and rest[0].startswith("-"):
        del rest[: 2 if rest[0] in ("-o", "--output", "--data") else 1]
    return rest

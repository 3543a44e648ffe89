"""KMS for tests: every Region in one process and in memory, started by the pytest fixture `meridian`.

    def test_order(meridian):
        kms = boto3.client("kms", **meridian.config("us-east-1"))
"""

import dataclasses
import json
import os
import pathlib
import secrets
import shutil
import subprocess
import sysconfig

import pytest

# pip puts the program among the scripts, or below the folder of --target.
_PLACES = [sysconfig.get_path("scripts"), str(pathlib.Path(__file__).with_name("bin")), os.environ.get("PATH", "")]
PROGRAM = shutil.which("meridian", path=os.pathsep.join(_PLACES))


@dataclasses.dataclass(frozen=True)
class Meridian:
    """A running service, as one account sees it."""

    url: str  # the endpoint of every Region
    folder: str  # by which the program's commands find it
    account: str = "000000000000"

    def config(self, region="us-east-1"):
        """Return what boto3.client takes beside the name of the service: "kms" or "sts"."""
        return {
            "endpoint_url": self.url, "region_name": region,
            "aws_access_key_id": self.account, "aws_secret_access_key": "test",
        }

    def run(self, *command):
        """Run a command of the program, such as run("clock", "advance", "30d"), and return what it prints."""
        line = [PROGRAM, "--data", self.folder, *command]
        return subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True).stdout


@pytest.fixture(scope="session")
def meridian_process():
    """Start the service once for all tests."""
    command = [PROGRAM, "serve", "--listen", "127.0.0.1:0", "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        answer = ""
        for line in process.stdout:  # it says where it is as soon as it is ready
            answer += line
            if line == "}\n":
                break
        where = json.loads(answer)
        yield Meridian(where["endpoint"], where["folder"])
        process.terminate()


@pytest.fixture
def meridian(meridian_process):
    """Return the service with an account that no other test has."""
    return dataclasses.replace(meridian_process, account=f"{secrets.randbelow(10**12):012}")

"""KMS for tests: every Region in one process and in memory, started by the pytest fixture `meridian`.

    def test_order(meridian):
        kms = boto3.client("kms", **meridian.config("us-east-1"))
"""

import dataclasses
import os
import pathlib
import shutil
import sysconfig

import pytest

from . import _plugin
from ._api import ControlError
from ._command import CommandError
from ._controls import Call, Controls
from ._faults import Faults, Rule, UnmatchedRuleError
from ._plugin import pytest_addoption, pytest_configure, pytest_runtest_call
from ._server import StartError

# pip puts the program among the scripts, or below the folder of --target.
_PLACES = [sysconfig.get_path("scripts"), str(pathlib.Path(__file__).parent.with_name("bin")), os.environ.get("PATH", "")]
PROGRAM = shutil.which("meridian", path=os.pathsep.join(_PLACES))


@dataclasses.dataclass(frozen=True)
class Meridian(Controls):
    """A running service, as one account sees it."""

    url: str  # the endpoint of every Region
    folder: str  # by which the program's commands find it
    account: str = "000000000000"
    _faults: Faults = dataclasses.field(default_factory=Faults, repr=False, compare=False)

    def config(self, region="us-east-1"):
        """Return what boto3.client takes beside the name of the service: "kms" or "sts"."""
        return {
            "endpoint_url": self.url, "region_name": region,
            "aws_access_key_id": self.account, "aws_secret_access_key": "test",
        }

    def run(self, *command):
        """Run a command of the program, such as run("clock", "advance", "30d"), and return what it prints."""
        return self._run(PROGRAM, command)


@pytest.fixture(scope="session")
def meridian_process(request):
    """Start the service once for all tests."""
    yield from _plugin.for_session(request, PROGRAM, Meridian)


@pytest.fixture
def meridian(meridian_process, request):
    """Return the service with an account that no other test has."""
    yield from _plugin.for_test(request, PROGRAM, meridian_process)

import dataclasses
from typing import Any

import pytest

from ._api import ControlError as ControlError
from ._command import CommandError as CommandError
from ._controls import Call as Call
from ._controls import Controls
from ._faults import Faults
from ._faults import Rule as Rule
from ._faults import UnmatchedRuleError as UnmatchedRuleError
from ._server import StartError as StartError

PROGRAM: str | None

@dataclasses.dataclass(frozen=True)
class Meridian(Controls):
    url: str
    folder: str
    account: str = ...
    _faults: Faults = ...
    def config(self, region: str = ...) -> dict[str, Any]: ...
    def run(self, *command: str) -> str: ...

@pytest.fixture(scope="session")
def meridian_process(request: pytest.FixtureRequest) -> Meridian: ...
@pytest.fixture
def meridian(meridian_process: Meridian, request: pytest.FixtureRequest) -> Meridian: ...

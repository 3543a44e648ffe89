"""The fixture `meridian` gives each test its own account, even if the tests seed `random`."""

import random

import pytest
from meridian_kms import Meridian

seen: set[str] = set()


@pytest.fixture(scope="session")
def meridian_process() -> Meridian:
    """Replace the server, which choosing an account does not need."""
    return Meridian(url="", folder="")


@pytest.fixture(autouse=True)
def seed_random() -> None:
    random.seed(0)


@pytest.mark.parametrize("_attempt", range(2))
def test_account_is_new(meridian: Meridian, _attempt: int) -> None:
    assert meridian.account not in seen
    seen.add(meridian.account)

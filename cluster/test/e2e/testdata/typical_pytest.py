"""Times the test of typical.py through the fixture `meridian_env`, for `make footprint`.

Prints the median in milliseconds, which includes the fixture and the client's creation.
"""

import collections
import contextlib
import os
import statistics
import sys

import boto3
import pytest
from typical import run_test

RUNS = 21


@pytest.mark.parametrize("run", range(RUNS))
def test_typical(meridian_env, run):
    kms = boto3.client("kms")
    run_test(meridian_env.url, kms, kms)


class Timer:
    def __init__(self):
        self.seconds = collections.defaultdict(float)

    def pytest_runtest_logreport(self, report):
        self.seconds[report.nodeid] += report.duration


if __name__ == "__main__":
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    timer = Timer()
    with contextlib.redirect_stdout(sys.stderr):
        status = pytest.main(["-qq", "-p", "meridian_kms._plugin", "-p", "no:cacheprovider", __file__], [timer])
    if status != 0:
        sys.exit(status)
    print(1000 * statistics.median(timer.seconds.values()))

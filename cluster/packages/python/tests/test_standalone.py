"""Tests of the library without pytest. `make examples` runs them where pytest and boto3 are not installed."""

import importlib.metadata
import os
import subprocess
import sys
import time
import unittest

import meridian_kms


def run(*tests):
    """Run each function as a unittest test."""
    result = unittest.TestResult()
    for test in tests:
        type("Inner", (unittest.TestCase,), {"runTest": test})().run(result)
    return result


class StandaloneTest(unittest.TestCase):
    def test_start_and_stop(self):
        with meridian_kms.start(regions=["eu-west-1"]) as meridian:
            version = importlib.metadata.version("meridian-kms")
            self.assertEqual(meridian.run("version"), f"meridian {version}\n")
        self.assertFalse(os.path.exists(meridian.folder))
        meridian.stop()

    def test_for_test_shares_a_server_and_cleans_up(self):
        handles = []
        before = dict(os.environ)

        def unmatched(test):
            handles.append(meridian_kms.for_test(test))
            handles[0].set_env()
            handles[0].add_rule("throttle", operation="Decrypt")

        result = run(unmatched)
        self.assertIn("UnmatchedRuleError", result.failures[0][1])
        self.assertEqual(os.environ.items() ^ before.items(), set())
        meridian = meridian_kms.for_test(self)
        self.assertEqual(meridian.url, handles[0].url)
        self.assertNotEqual(meridian.account, handles[0].account)
        self.assertNotIn("Decrypt", meridian.run("faults"))

    def test_error_is_not_hidden_by_an_unmatched_rule(self):
        with self.assertRaises(KeyError), meridian_kms.start() as meridian:
            meridian.add_rule("throttle")
            raise KeyError

    def test_mistakes(self):
        with self.assertRaisesRegex(TypeError, "want a list of strings"):
            meridian_kms.start(regions="us-east-1")
        with self.assertRaisesRegex(TypeError, "unknown meridian option 'region'"):
            meridian_kms.for_test(self, region="us-east-1")

    def test_server_ends_with_its_process(self):
        for ending in ("pass", "os.kill(os.getpid(), signal.SIGKILL)"):
            script = f"import meridian_kms, os, signal; print(meridian_kms.start().folder, flush=True); {ending}"
            folder = subprocess.run([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True).stdout.strip()
            self.assertTrue(folder)
            deadline = time.monotonic() + 120
            while os.path.exists(folder):  # the server removes it last
                self.assertLess(time.monotonic(), deadline, f"the server still runs after {ending}")
                time.sleep(0.05)

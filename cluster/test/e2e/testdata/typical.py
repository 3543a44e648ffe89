"""Times a typical boto3 test for `make footprint`.

Usage: typical.py URL MODE...

Prints one line per mode with the test's median time in milliseconds. The mode is `single` (one Region), `multi` (with
a replica) or `parallel` (`multi` in four processes at once, each with its own account).
"""

import multiprocessing
import statistics
import sys
import time
import urllib.request
import uuid
from multiprocessing.queues import SimpleQueue
from multiprocessing.synchronize import Barrier
from typing import Any

import boto3  # type: ignore[import-not-found, import-untyped, unused-ignore]

RUNS = 6  # per process; the first one warms up
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def connect(url: str, region: str, account: int) -> Any:
    return boto3.client(
        "kms",
        endpoint_url=url,
        region_name=region,
        aws_access_key_id=f"{account:012}",
        aws_secret_access_key="test",
    )


def wait_converged(url: str) -> None:
    request = urllib.request.Request(url + "/_meridian/v1/converge", b"{}", {"Content-Type": "application/json"})
    OPENER.open(request).read()


def run_test(url: str, writer: Any, reader: Any) -> None:
    multi_region = reader is not writer
    key = writer.create_key(MultiRegion=multi_region)["KeyMetadata"]["KeyId"]
    writer.create_alias(AliasName=f"alias/{uuid.uuid4()}", TargetKeyId=key)
    if multi_region:
        writer.replicate_key(KeyId=key, ReplicaRegion="eu-west-1")
        wait_converged(url)
    reader.describe_key(KeyId=key)
    for _ in range(3):
        blob = writer.encrypt(KeyId=key, Plaintext=b"hello")["CiphertextBlob"]
        assert reader.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"


def work(url: str, writer: Any, reader: Any, start: Barrier, times: "SimpleQueue[float]") -> None:
    start.wait()
    for run in range(RUNS):
        began = time.perf_counter()
        run_test(url, writer, reader)
        if run > 0:
            times.put(1000 * (time.perf_counter() - began))


def measure(url: str, mode: str) -> float:
    fork = multiprocessing.get_context("fork")  # so that boto3 is loaded only once
    count = 4 if mode == "parallel" else 1
    start = fork.Barrier(count)
    times: SimpleQueue[float] = fork.SimpleQueue()
    workers = []
    for account in range(1, count + 1):
        writer = connect(url, "us-east-1", account)
        reader = writer if mode == "single" else connect(url, "eu-west-1", account)
        workers.append(fork.Process(target=work, args=(url, writer, reader, start, times)))
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    if any(worker.exitcode for worker in workers):
        sys.exit(f"the {mode} test failed")
    return statistics.median(times.get() for _ in range(count * (RUNS - 1)))


if __name__ == "__main__":
    for name in sys.argv[2:]:
        print(measure(sys.argv[1], name), flush=True)

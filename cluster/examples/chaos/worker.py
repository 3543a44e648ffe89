"""Encrypts orders with the key in the argument for 15 seconds, and fails over to eu-west-1."""

import sys
import time

import boto3  # type: ignore[import-not-found, import-untyped, unused-ignore]
from botocore import exceptions  # type: ignore[import-not-found, import-untyped, unused-ignore]
from botocore.config import Config  # type: ignore[import-not-found, import-untyped, unused-ignore]


def main(key: str) -> None:
    impatient = Config(retries={"total_max_attempts": 1}, connect_timeout=1, read_timeout=1)
    primary = boto3.client("kms", "us-east-1", config=impatient)
    replica = boto3.client("kms", "eu-west-1")
    end = time.monotonic() + 15
    while time.monotonic() < end:
        try:
            primary.encrypt(KeyId=key, Plaintext=b"order")
        except (exceptions.BotoCoreError, exceptions.ClientError):
            replica.encrypt(KeyId=key, Plaintext=b"order")
        time.sleep(0.05)


if __name__ == "__main__":
    main(sys.argv[1])

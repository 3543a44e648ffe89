import boto3
from botocore.config import Config
from botocore.exceptions import ConnectionClosedError


def find_keys(kms, description):
    keys = [key["KeyId"] for page in kms.get_paginator("list_keys").paginate() for key in page["Keys"]]
    return [key for key in keys if kms.describe_key(KeyId=key)["KeyMetadata"]["Description"] == description]


def test_survives_a_lost_create_key_response(meridian):
    attempts = 1  # without handling: attempts = 3
    kms = boto3.client("kms", config=Config(retries={"total_max_attempts": attempts}), **meridian.config())

    meridian.add_rule("lost-response", operation="CreateKey", count=1)
    try:
        key = kms.create_key(Description="orders")["KeyMetadata"]["KeyId"]
    except ConnectionClosedError:  # CreateKey is not idempotent, so look before retrying
        key = find_keys(kms, "orders")[0]
    assert find_keys(kms, "orders") == [key], "the retry created a second key"

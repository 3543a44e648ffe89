import boto3
from botocore.config import Config


def test_retries_after_throttling(meridian):
    attempts = 3  # without handling: attempts = 1
    config = Config(retries={"mode": "standard", "total_max_attempts": attempts})
    kms = boto3.client("kms", config=config, **meridian.config())
    key = kms.create_key()["KeyMetadata"]["KeyId"]

    rule = meridian.add_rule("throttle", operation="GenerateDataKey", count=2)
    assert len(kms.generate_data_key(KeyId=key, KeySpec="AES_256")["Plaintext"]) == 32
    assert rule.hits == 2

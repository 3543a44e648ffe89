import functools

import boto3


def test_caches_the_data_key(meridian):
    kms = boto3.client("kms", **meridian.config())
    key = kms.create_key()["KeyMetadata"]["KeyId"]

    @functools.cache
    def data_key(tenant):
        return kms.generate_data_key(KeyId=key, KeySpec="AES_256", EncryptionContext={"tenant": tenant})

    for tenant in ("a", "b", "a", "a", "b"):
        data_key(tenant)
    assert len(meridian.calls(operation="GenerateDataKey")) == 2

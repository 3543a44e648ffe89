import boto3
import pytest


@pytest.mark.meridian(regions=["us-west-2", "eu-central-1"])
def test_uses_other_regions(meridian):
    oregon = boto3.client("kms", **meridian.config("us-west-2"))
    frankfurt = boto3.client("kms", **meridian.config("eu-central-1"))
    key = oregon.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    oregon.replicate_key(KeyId=key, ReplicaRegion="eu-central-1")
    meridian.wait_converged()

    ciphertext = oregon.encrypt(KeyId=key, Plaintext=b"order")["CiphertextBlob"]
    assert frankfurt.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"order"

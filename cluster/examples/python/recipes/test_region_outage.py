import boto3
from botocore.config import Config


def test_survives_a_region_outage(meridian):
    no_retries = Config(retries={"total_max_attempts": 1})
    primary = boto3.client("kms", config=no_retries, **meridian.config("us-east-1"))
    replica = boto3.client("kms", config=no_retries, **meridian.config("eu-west-1"))
    key = primary.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    primary.replicate_key(KeyId=key, ReplicaRegion="eu-west-1")
    meridian.wait_converged()
    ciphertext = primary.encrypt(KeyId=key, Plaintext=b"order")["CiphertextBlob"]

    meridian.stop_region("us-east-1")
    try:
        response = primary.decrypt(CiphertextBlob=ciphertext)
    except primary.exceptions.KMSInternalException:
        response = replica.decrypt(CiphertextBlob=ciphertext)  # without handling: raise
    assert response["Plaintext"] == b"order"

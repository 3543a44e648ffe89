import boto3


def test_another_region_reads_the_order(meridian):
    home = boto3.client("kms", **meridian.config("us-east-1"))
    away = boto3.client("kms", **meridian.config("eu-west-1"))
    key = home.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    home.replicate_key(KeyId=key, ReplicaRegion="eu-west-1")
    meridian.wait_converged()  # as at AWS, a replica needs a moment
    sealed = home.encrypt(KeyId=key, Plaintext=b"a book")["CiphertextBlob"]
    assert away.decrypt(CiphertextBlob=sealed)["Plaintext"] == b"a book"

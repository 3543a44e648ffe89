import boto3


def is_enabled(kms, key):
    try:
        return kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "Enabled"
    except kms.exceptions.NotFoundException:  # a new replica is first missing, then Creating
        return False


def test_waits_for_a_replica(meridian):
    primary, replica = (boto3.client("kms", **meridian.config(region)) for region in ("us-east-1", "eu-west-1"))
    key = primary.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]

    meridian.set_lag(latency="1h", message_class="creation")
    primary.replicate_key(KeyId=key, ReplicaRegion="eu-west-1")
    while not is_enabled(replica, key):  # without handling: while False:
        meridian.advance_clock("10m")  # in production: sleep, up to a deadline
    assert replica.encrypt(KeyId=key, Plaintext=b"order")["CiphertextBlob"]

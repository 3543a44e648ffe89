import boto3


class Orders:
    """The application. It creates its own clients and knows nothing of Meridian."""

    def __init__(self):
        self.primary = boto3.client("kms")
        self.replica = boto3.client("kms", region_name="eu-west-1")
        self.key = self.primary.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
        self.primary.replicate_key(KeyId=self.key, ReplicaRegion="eu-west-1")

    def encrypt(self, order):
        return self.primary.encrypt(KeyId=self.key, Plaintext=order)["CiphertextBlob"]

    def decrypt(self, blob):
        return self.replica.decrypt(CiphertextBlob=blob)["Plaintext"]


def test_another_region_reads_the_order(meridian_env):  # the fixture points boto3 at Meridian
    orders = Orders()
    meridian_env.wait_converged()  # as at AWS, a new replica is not usable at once
    assert orders.decrypt(orders.encrypt(b"a book")) == b"a book"

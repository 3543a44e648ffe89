"""Reads a replicated secret through an outage. Needs `meridian serve --forward-to URL --enforce-keys`."""

import subprocess

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError


def read_password() -> str:
    for region in "us-east-1", "eu-west-1":
        secrets = boto3.client("secretsmanager", region, config=Config(retries={"total_max_attempts": 1}))
        try:
            return f"{secrets.get_secret_value(SecretId='db')['SecretString']} from {region}"
        except ClientError as error:
            print(region, "failed:", error.response["Error"]["Code"])
    raise RuntimeError("no Region can decrypt the secret")


kms = boto3.client("kms", "us-east-1")
key = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
kms.replicate_key(KeyId=key, ReplicaRegion="eu-west-1")
subprocess.run(["meridian", "lag", "--wait-converged"], check=True, capture_output=True)
boto3.client("secretsmanager", "us-east-1").create_secret(
    Name="db", SecretString="hunter2", KmsKeyId=key, AddReplicaRegions=[{"Region": "eu-west-1", "KmsKeyId": key}]
)
print(read_password())  # hunter2 from us-east-1
subprocess.run(["meridian", "kill", "us-east-1"], check=True, capture_output=True)
print(read_password())  # us-east-1 failed: InternalServiceError, then hunter2 from eu-west-1

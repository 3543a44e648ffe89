"""Checks `serve --forward-to --enforce-keys` against moto. TestStackEnforcesKeys runs it."""

import concurrent.futures
import contextlib
import functools
import io
import json
import subprocess
import unittest
import uuid

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

EAST = "us-east-1"
ROOT = {"AWS": "arn:aws:iam::000000000000:root"}
LOGS = {"Service": f"logs.{EAST}.amazonaws.com"}
MISSING = f"arn:aws:kms:{EAST}:000000000000:key/11111111-2222-3333-4444-555555555555"


@functools.cache
def client(service, credentials=(None, None, None)):
    key, secret, token = credentials
    config = Config(retries={"total_max_attempts": 1}, read_timeout=300)
    return boto3.client(
        service, EAST, aws_access_key_id=key, aws_secret_access_key=secret, aws_session_token=token, config=config
    )


def meridian(*args):
    return subprocess.run(["meridian", *args], capture_output=True, text=True, check=False)


def unique():
    return "n" + uuid.uuid4().hex


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **s} for s in statements]})


def new_key(*principals):
    statements = [{"Principal": p, "Action": "kms:*", "Resource": "*"} for p in principals or (ROOT, LOGS)]
    return client("kms").create_key(Policy=document(*statements))["KeyMetadata"]["Arn"]


def new_role(condition=None, managed=()):
    """Returns a role's ARN and credentials. It may use KMS only under the condition, if there is one."""
    iam, name = client("iam"), unique()
    trust = document({"Principal": ROOT, "Action": "sts:AssumeRole"})
    arn = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    if condition:
        policy = document({"Action": "kms:*", "Resource": "*", "Condition": condition})
        iam.put_role_policy(RoleName=name, PolicyName="keys", PolicyDocument=policy)
    for policy in managed:
        iam.attach_role_policy(RoleName=name, PolicyArn="arn:aws:iam::aws:policy/" + policy)
    session = client("sts").assume_role(RoleArn=arn, RoleSessionName="test")["Credentials"]
    return arn, (session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"])


def code(call, *args, **parameters):
    try:
        call(*args, **parameters)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return "ok"


# Each function stores something under a key, and returns a function that uses it with some credentials.


def store_object(key):
    bucket = unique()
    client("s3").create_bucket(Bucket=bucket)
    client("s3").put_object(Bucket=bucket, Key="o", Body=b"x", ServerSideEncryption="aws:kms", SSEKMSKeyId=key)
    return lambda *who: client("s3", *who).get_object(Bucket=bucket, Key="o")["Body"].read()


def store_secret(key):
    name = unique()
    client("secretsmanager").create_secret(Name=name, SecretString="x", KmsKeyId=key)
    return lambda *who: client("secretsmanager", *who).get_secret_value(SecretId=name)


def store_parameter(key):
    name = "/app/" + unique()
    client("ssm").put_parameter(Name=name, Value="x", Type="SecureString", KeyId=key)
    return lambda *who: client("ssm", *who).get_parameters_by_path(Path="/app", WithDecryption=True, ParameterFilters=[
        {"Key": "KeyId", "Values": [key]}
    ])


def store_log_group(key):
    def create(*who):
        client("logs", *who).create_log_group(logGroupName=unique(), kmsKeyId=key)

    create()
    return create


STORES = {"s3": store_object, "secretsmanager": store_secret, "ssm": store_parameter, "logs": store_log_group}


@contextlib.contextmanager
def region_down():
    meridian("kill", EAST).check_returncode()
    try:
        yield
    finally:
        meridian("start", EAST).check_returncode()


class Services(unittest.TestCase):
    maxDiff = None

    def store_all(self, key):
        return {service: store(key) for service, store in STORES.items()}

    def assert_codes(self, uses, want, *who):
        self.assertEqual({s: code(use, *who) for s, use in uses.items()}, dict(zip(STORES, want.split(), strict=True)))

    def test_disabled_key(self):
        key = new_key()
        uses = self.store_all(key)
        client("kms").disable_key(KeyId=key)
        self.assert_codes(uses, "KMS.DisabledException DecryptionFailure InvalidKeyId AccessDeniedException")
        client("kms").enable_key(KeyId=key)
        self.assert_codes(uses, "ok ok ok ok")

    def test_missing_key(self):
        self.assert_codes(
            STORES, "KMS.NotFoundException InvalidParameterException InvalidKeyId AccessDeniedException", MISSING
        )

    def test_stopped_region(self):
        uses = self.store_all(new_key())
        with region_down():
            self.assert_codes(
                uses, "ServiceUnavailable InternalServiceError InternalServerError ServiceUnavailableException"
            )
        self.assert_codes(uses, "ok ok ok ok")

    def test_role_without_permission(self):
        uses = self.store_all(new_key())
        self.assert_codes(uses, "AccessDenied AccessDeniedException AccessDeniedException ok", new_role()[1])

    def test_service_without_permission(self):
        self.assertEqual(code(store_log_group, new_key(ROOT)), "AccessDeniedException")

    def test_via_service(self):
        key = new_key()
        uses = self.store_all(key)
        arn, role = new_role({"StringEquals": {"kms:ViaService": f"s3.{EAST}.amazonaws.com"}})
        self.assert_codes(uses, "ok AccessDeniedException AccessDeniedException ok", role)
        self.assertEqual(code(client("kms", role).encrypt, KeyId=key, Plaintext=b"x"), "AccessDeniedException")
        explain = ["explain", "--principal", arn, "--action", "kms:Decrypt", "--key", key]
        self.assertEqual([meridian(*explain, "--via-service", s).returncode for s in ("s3", "ssm")], [0, 1])

    def test_source_ip_is_absent(self):
        role = new_role({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}})[1]
        key = new_key()
        self.assertEqual(code(client("kms", role).encrypt, KeyId=key, Plaintext=b"x"), "ok")
        self.assertEqual(code(store_object(key), role), "AccessDenied")

    def test_aws_managed_keys_need_no_permission(self):
        role = new_role()[1]
        for service in "s3", "secretsmanager", "ssm":
            self.assertEqual(code(STORES[service]("alias/aws/" + service), role), "ok", service)

    def test_multipart_upload_and_copy(self):
        s3, bucket, key = client("s3"), unique(), new_key()
        s3.create_bucket(Bucket=bucket)
        default = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": key}
        rule = {"ApplyServerSideEncryptionByDefault": default, "BucketKeyEnabled": True}
        s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
        role = new_role({"StringEquals": {"kms:EncryptionContext:aws:s3:arn": "arn:aws:s3:::" + bucket}})[1]
        client("s3", role).upload_fileobj(io.BytesIO(bytes(9 << 20)), bucket, "large")
        copy = {"Bucket": bucket, "Key": "copy", "CopySource": {"Bucket": bucket, "Key": "large"}}
        self.assertEqual(code(client("s3", role).copy_object, **copy), "ok")
        client("kms").disable_key(KeyId=key)
        self.assertEqual(code(s3.copy_object, **copy, ServerSideEncryption="AES256"), "KMS.DisabledException")
        self.assertEqual(code(s3.put_object, Bucket=bucket, Key="o", Body=bytes(9 << 20)), "KMS.DisabledException")

    def test_rules_calls_and_audit_see_the_requests(self):
        key = new_key()
        read = store_object(key)
        meridian("rule", "add", "throttle", "--operation", "Decrypt", "--count", "1").check_returncode()
        self.assertEqual([code(read), code(read)], ["SlowDown", "ok"])
        calls = json.loads(meridian("calls", "--operation", "Decrypt", "-o", "json").stdout)["calls"]
        self.assertEqual([call["status"] for call in calls[-2:]], [400, 200])
        self.assertIn('"invokedBy":"s3.amazonaws.com"', meridian("audit", "-o", "json").stdout.replace(" ", ""))

    def test_key_of_a_stack_is_rejected(self):
        name = unique()
        policy = json.loads(document({"Principal": ROOT, "Action": "kms:*", "Resource": "*"}))
        key = {"Type": "AWS::KMS::Key", "Properties": {"KeyPolicy": policy}}
        template = {"Resources": {"K": key}, "Outputs": {"Arn": {"Value": {"Fn::GetAtt": ["K", "Arn"]}}}}
        create = client("cloudformation").create_stack
        self.assertEqual(code(lambda: create(StackName=name, TemplateBody=json.dumps(template))), "ValidationError")

        # A conditional key, as in the CDK's bootstrap stack, is accepted, but cannot be used.
        key["Condition"] = "Always"
        template["Conditions"] = {"Always": {"Fn::Equals": ["a", "a"]}}
        create(StackName=name, TemplateBody=json.dumps(template))
        stack = client("cloudformation").describe_stacks(StackName=name)["Stacks"][0]
        self.assertEqual(code(lambda: store_object(stack["Outputs"][0]["OutputValue"])), "KMS.NotFoundException")

    def test_aws_managed_policies(self):
        for managed, want in [
            (["PowerUserAccess", "ReadOnlyAccess"], "ok"),
            (["ReadOnlyAccess"], "AccessDeniedException"),
            (["AdministratorAccess", "AWSDenyAll"], "AccessDeniedException"),
        ]:
            self.assertEqual(code(client("kms", new_role(managed=managed)[1]).create_key), want, managed)

    def test_concurrent_iam_changes(self):
        create, trust = client("iam").create_role, document({"Principal": ROOT, "Action": "sts:AssumeRole"})
        with concurrent.futures.ThreadPoolExecutor(10) as pool:
            codes = pool.map(lambda _: code(create, RoleName=unique(), AssumeRolePolicyDocument=trust), range(20))
        self.assertEqual(set(codes), {"ok"})

    def test_resources_are_in_the_account_of_the_caller(self):
        secrets = client("secretsmanager", ("444455556666", "test", None))
        self.assertIn(":444455556666:", secrets.create_secret(Name=unique(), SecretString="x")["ARN"])

    def test_keys_inside_the_backend(self):
        ec2, key = client("ec2"), new_key()
        volume = ec2.create_volume(AvailabilityZone=EAST + "a", Size=1, Encrypted=True)
        self.assertEqual(volume["KmsKeyId"], client("kms").describe_key(KeyId="alias/aws/ebs")["KeyMetadata"]["Arn"])
        self.assertEqual(ec2.modify_ebs_default_kms_key_id(KmsKeyId=key)["KmsKeyId"], key)


if __name__ == "__main__":
    unittest.main()

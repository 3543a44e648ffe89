"""An HTTP service that encrypts the body of each POST request, and fails over to eu-west-1."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import boto3  # type: ignore[import-not-found, import-untyped, unused-ignore]
from botocore import exceptions  # type: ignore[import-not-found, import-untyped, unused-ignore]
from botocore.config import Config  # type: ignore[import-not-found, import-untyped, unused-ignore]

impatient = Config(retries={"total_max_attempts": 1}, connect_timeout=1, read_timeout=1)
primary = boto3.client("kms", "us-east-1", config=impatient)
replica = boto3.client("kms", "eu-west-1")


def encrypt(order: bytes) -> bytes:
    try:
        response = primary.encrypt(KeyId="alias/orders", Plaintext=order)
    except (exceptions.BotoCoreError, exceptions.ClientError):
        response = replica.encrypt(KeyId="alias/orders", Plaintext=order)
    return bytes(response["CiphertextBlob"])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        """Reports that the service is ready, without calling KMS."""
        self.send_response_only(204)
        self.end_headers()

    def do_POST(self) -> None:
        blob = encrypt(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(blob)


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8080"))), Handler).serve_forever()

import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

// The application. It creates its own clients and knows nothing of Meridian.
async function createOrders() {
  const primary = new KMS();
  const replica = new KMS({ region: "eu-west-1" });
  const { KeyId } = (await primary.createKey({ MultiRegion: true })).KeyMetadata;
  await primary.replicateKey({ KeyId, ReplicaRegion: "eu-west-1" });
  return {
    encrypt: async (order) => (await primary.encrypt({ KeyId, Plaintext: Buffer.from(order) })).CiphertextBlob,
    decrypt: async (blob) => Buffer.from((await replica.decrypt({ CiphertextBlob: blob })).Plaintext).toString(),
  };
}

test("another Region reads the order", async (t) => {
  const meridian = await forTest(t);
  meridian.setEnv(); // points the AWS SDK at Meridian until the test ends
  const orders = await createOrders();
  await meridian.waitConverged(); // as at AWS, a new replica is not usable at once
  assert.equal(await orders.decrypt(await orders.encrypt("a book")), "a book");
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("survives a Region outage", async (t) => {
  const meridian = await forTest(t);
  const [primary, replica] = ["us-east-1", "eu-west-1"].map((region) => new KMS({ ...meridian.config(region), maxAttempts: 1 }));
  const { KeyId } = (await primary.createKey({ MultiRegion: true })).KeyMetadata;
  await primary.replicateKey({ KeyId, ReplicaRegion: "eu-west-1" });
  await meridian.waitConverged();
  const { CiphertextBlob } = await primary.encrypt({ KeyId, Plaintext: Buffer.from("order") });

  await meridian.stopRegion("us-east-1");
  const { Plaintext } = await primary.decrypt({ CiphertextBlob }).catch((error) => {
    if (error.name !== "KMSInternalException") throw error;
    return replica.decrypt({ CiphertextBlob }); // without handling: throw error;
  });
  assert.equal(Buffer.from(Plaintext).toString(), "order");
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("waits for a replica", async (t) => {
  const meridian = await forTest(t);
  const [primary, replica] = ["us-east-1", "eu-west-1"].map((region) => new KMS(meridian.config(region)));
  const { KeyId } = (await primary.createKey({ MultiRegion: true })).KeyMetadata;
  const isEnabled = () => replica.describeKey({ KeyId }).then( // a new replica is first missing, then Creating
    ({ KeyMetadata }) => KeyMetadata.KeyState === "Enabled",
    (error) => (error.name === "NotFoundException" ? false : Promise.reject(error)));

  await meridian.setLag({ latency: "1h", class: "creation" });
  await primary.replicateKey({ KeyId, ReplicaRegion: "eu-west-1" });
  while (!(await isEnabled())) { // without handling: while (false) {
    await meridian.advanceClock("10m"); // in production: sleep, up to a deadline
  }
  assert.ok((await replica.encrypt({ KeyId, Plaintext: Buffer.from("order") })).CiphertextBlob);
});

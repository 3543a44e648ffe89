import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("uses other Regions", async (t) => {
  const regions = ["us-west-2", "eu-central-1"];
  const meridian = await forTest(t, { regions });
  const [oregon, frankfurt] = regions.map((region) => new KMS(meridian.config(region)));
  const { KeyId } = (await oregon.createKey({ MultiRegion: true })).KeyMetadata;
  await oregon.replicateKey({ KeyId, ReplicaRegion: "eu-central-1" });
  await meridian.waitConverged();

  const { CiphertextBlob } = await oregon.encrypt({ KeyId, Plaintext: Buffer.from("order") });
  const { Plaintext } = await frankfurt.decrypt({ CiphertextBlob });
  assert.equal(Buffer.from(Plaintext).toString(), "order");
});

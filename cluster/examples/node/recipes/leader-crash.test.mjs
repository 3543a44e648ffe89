import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("a write survives its leader's crash", async (t) => {
  const meridian = await forTest(t, { nodes: 3, regions: ["us-east-1"] });
  const kms = new KMS(meridian.config());

  await meridian.checkConsistency(async () => {
    const { KeyId } = (await kms.createKey({})).KeyMetadata;
    await kms.disableKey({ KeyId });
    await meridian.kill(await meridian.leader("us-east-1"));
    const { KeyMetadata } = await kms.describeKey({ KeyId });
    assert.equal(KeyMetadata.KeyState, "Disabled");
  });
});

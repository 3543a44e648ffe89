import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("caches the data key", async (t) => {
  const meridian = await forTest(t);
  const kms = new KMS(meridian.config());
  const { KeyId } = (await kms.createKey({})).KeyMetadata;

  const cache = {};
  for (const tenant of ["a", "b", "a", "a", "b"]) {
    cache[tenant] ??= await kms.generateDataKey({ KeyId, KeySpec: "AES_256", EncryptionContext: { tenant } });
  }
  assert.equal((await meridian.calls({ operation: "GenerateDataKey" })).length, 2);
});

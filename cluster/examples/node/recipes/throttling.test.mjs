import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("retries after throttling", async (t) => {
  const meridian = await forTest(t);
  const maxAttempts = 3; // without handling: const maxAttempts = 1;
  const kms = new KMS({ ...meridian.config(), maxAttempts });
  const { KeyId } = (await kms.createKey({})).KeyMetadata;

  const rule = await meridian.addRule("throttle", { operation: "GenerateDataKey", count: 2 });
  const { Plaintext } = await kms.generateDataKey({ KeyId, KeySpec: "AES_256" });
  assert.equal(Plaintext.length, 32);
  assert.equal(await rule.hits(), 2);
});

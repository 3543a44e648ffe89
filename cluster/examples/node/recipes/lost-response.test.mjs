import assert from "node:assert/strict";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

test("survives a lost CreateKey response", async (t) => {
  const meridian = await forTest(t);
  const maxAttempts = 1; // without handling: const maxAttempts = 3;
  const kms = new KMS({ ...meridian.config(), maxAttempts });
  async function findKeys(description) {
    const keys = await Promise.all((await kms.listKeys({})).Keys.map(({ KeyId }) => kms.describeKey({ KeyId })));
    return keys.filter((key) => key.KeyMetadata.Description === description);
  }

  await meridian.addRule("lost-response", { operation: "CreateKey", count: 1 });
  // CreateKey is not idempotent, so look before retrying.
  const key = await kms.createKey({ Description: "orders" }).catch(async () => (await findKeys("orders"))[0]);
  const ids = (await findKeys("orders")).map((found) => found.KeyMetadata.KeyId);
  assert.deepEqual(ids, [key.KeyMetadata.KeyId], "the retry created a second key");
});

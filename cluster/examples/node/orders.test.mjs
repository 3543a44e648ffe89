import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { CreateKeyCommand, DecryptCommand, EncryptCommand, KMSClient, ReplicateKeyCommand } from "@aws-sdk/client-kms";
import { start } from "meridian-kms";

let meridian;
before(async () => { meridian = await start(); });
after(() => meridian.stop());

test("another Region reads the order", async () => {
  const home = new KMSClient(meridian.config("us-east-1")), away = new KMSClient(meridian.config("eu-west-1"));
  const { KeyMetadata: { KeyId } } = await home.send(new CreateKeyCommand({ MultiRegion: true }));
  await home.send(new ReplicateKeyCommand({ KeyId, ReplicaRegion: "eu-west-1" }));
  await meridian.waitConverged(); // as at AWS, a replica needs a moment
  const { CiphertextBlob } = await home.send(new EncryptCommand({ KeyId, Plaintext: Buffer.from("a book") }));
  const { Plaintext } = await away.send(new DecryptCommand({ CiphertextBlob }));
  assert.equal(Buffer.from(Plaintext).toString(), "a book");
});

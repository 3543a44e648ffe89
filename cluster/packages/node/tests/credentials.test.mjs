// Tests that a handle hides the user's logins, as child processes would find them.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { KMS } from "@aws-sdk/client-kms";
import { forTest, start } from "meridian-kms";

// Stands in for AWS, and responds with the access key and the Region of the request's signature.
const standIn = createServer((request, response) => {
  const [, key, region] = /Credential=(.*?)\/.*?\/(.*?)\//.exec(request.headers.authorization);
  response.setHeader("Connection", "close").end(JSON.stringify({ NextMarker: `${key} in ${region}` }));
});
await once(standIn.listen(0, "127.0.0.1").unref(), "listening");
const endpoint = `http://127.0.0.1:${standIn.address().port}`;

const dir = mkdtempSync(join(tmpdir(), "profiles-"));
after(() => rmSync(dir, { recursive: true }));
const usersKey = "AKIAUSERSOWNKEY00001";
const profiles = `
[profile dev]
region = eu-north-1
aws_access_key_id = ${usersKey}
aws_secret_access_key = x
[profile local]
region = us-west-2
aws_access_key_id = 222233334444
aws_secret_access_key = test
`;
writeFileSync(join(dir, "config"), profiles);
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
Object.assign(process.env, { AWS_CONFIG_FILE: join(dir, "config"), AWS_PROFILE: "dev", AWS_ENDPOINT_URL_S3: endpoint });
const before = { ...process.env };

const changed = () => Object.keys({ ...before, ...process.env }).filter((name) => before[name] !== process.env[name]);
const signer = async () => (await new KMS({ endpoint }).listKeys({})).NextMarker;

test("credentials are hidden until the last handle stops", async (t) => {
  assert.equal(await signer(), `${usersKey} in eu-north-1`);
  const first = await start();
  const second = await forTest(t);
  first.setEnv();
  await first.stop();
  assert.equal(await signer(), "hidden-by-meridian in eu-north-1");
  assert.equal(process.env.AWS_ENDPOINT_URL_S3, endpoint);
  await second.stop();
  assert.equal(await signer(), `${usersKey} in eu-north-1`);
  assert.deepEqual(changed(), []);
});

test("every handle hides them, also after a hook has restored process.env", async (t) => {
  const original = process.env;
  t.after(() => (process.env = original));
  const first = await forTest(t);
  process.env = { ...before };
  const second = await forTest(t);
  const third = await forTest(t);
  await first.stop();
  await second.stop();
  assert.equal(await signer(), "hidden-by-meridian in eu-north-1");
  await third.stop();
  assert.deepEqual(changed(), []);
  process.env = original;
  assert.deepEqual(changed(), []);
});

test("a redirect and a later handle keep their keys", async (t) => {
  const first = await forTest(t);
  Object.assign(process.env, before);
  first.setEnv();
  await forTest(t);
  assert.equal(process.env.AWS_ACCESS_KEY_ID, first.account);
  await first.stop();
  assert.equal(await signer(), "hidden-by-meridian in eu-north-1");
});

test("other credentials stay", async (t) => {
  const original = process.env;
  t.after(() => (process.env = original));
  process.env = { ...before, AWS_PROFILE: "local", AWS_ACCESS_KEY_ID: "444455556666" };
  const first = await start();
  assert.equal(process.env.AWS_ACCESS_KEY_ID, "444455556666");
  delete process.env.AWS_ACCESS_KEY_ID;
  assert.equal(await signer(), "222233334444 in us-west-2");

  const copy = process.env.AWS_CONFIG_FILE;
  await first.stop();
  assert.ok(!existsSync(copy));
});

test("a key that appears later is hidden by the next handle", async (t) => {
  t.after(() => delete process.env.AWS_ACCESS_KEY_ID);
  const first = await forTest(t);
  assert.equal(process.env.AWS_ACCESS_KEY_ID, undefined);
  process.env.AWS_ACCESS_KEY_ID = usersKey; // as dotenv does
  const second = await forTest(t);
  assert.equal(process.env.AWS_ACCESS_KEY_ID, "hidden-by-meridian");
  await Promise.all([first.stop(), second.stop()]);
  assert.equal(process.env.AWS_ACCESS_KEY_ID, usersKey);
});

test("the copy of the profiles ends with an interrupted process", { timeout: 120_000 }, async (t) => {
  const script = `import { writeSync } from "node:fs";
    import { start } from "meridian-kms";
    await start();
    writeSync(1, process.env.AWS_CONFIG_FILE);
    process.kill(process.pid, "SIGINT");`;
  const { stdout: copy } = spawnSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
  assert.match(copy, /meridian-profiles-/);
  while (existsSync(copy)) await setTimeout(50, undefined, { signal: t.signal });
});

test("MERIDIAN_KEEP_CREDENTIALS keeps them", async (t) => {
  process.env.MERIDIAN_KEEP_CREDENTIALS = "1";
  t.after(() => delete process.env.MERIDIAN_KEEP_CREDENTIALS);
  await forTest(t);
  assert.equal(await signer(), `${usersKey} in eu-north-1`);
});

// Tests of setEnv and of the server's lifetime. They check a client's endpoint before they send anything with it.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { KMS } from "@aws-sdk/client-kms";
import { forTest, start } from "meridian-kms";

// A developer's environment, in which a closed local port stands for AWS.
Object.assign(process.env, {
  AWS_PROFILE: "production",
  AWS_ACCESS_KEY_ID: "production",
  AWS_SECRET_ACCESS_KEY: "production",
  AWS_SESSION_TOKEN: "production",
  AWS_ENDPOINT_URL_KMS: "http://127.0.0.1:1",
  AWS_ENDPOINT_URL_S3: "http://127.0.0.1:1",
  AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "true",
  AWS_USE_FIPS_ENDPOINT: "true",
  AWS_KMS_KEY_ID: "alias/orders",
  no_proxy: "internal",
});
const before = { ...process.env };

/** Returns the names of the variables that differ from the developer's. */
const changed = () => Object.keys({ ...before, ...process.env }).filter((name) => before[name] !== process.env[name]);

function createKey(url) {
  const kms = new KMS();
  const checkEndpoint = (next) => (args) => {
    assert.equal(`http://${args.request.hostname}:${args.request.port}`, url);
    return next(args);
  };
  kms.middlewareStack.add(checkEndpoint, { step: "build" });
  return kms.createKey({}).then(({ KeyMetadata }) => KeyMetadata.Arn);
}

test("setEnv redirects, and stop restores even if it rejects", async () => {
  const meridian = await start({ regions: ["eu-west-1"], account: "111111111111" });
  meridian.setEnv();
  await meridian.heal();
  await meridian.addRule("throttle", { operation: "Sign" });
  try {
    assert.match(await createKey(meridian.url), /^arn:aws:kms:eu-west-1:111111111111:/);
    assert.equal(process.env.AWS_ENDPOINT_URL_S3, undefined);
    assert.equal(process.env.AWS_KMS_KEY_ID, "alias/orders");
    assert.equal(process.env.NO_PROXY, "internal,127.0.0.1");
  } finally {
    await assert.rejects(meridian.stop(), /no request matched/);
  }
  assert.deepEqual(changed(), []);
  assert.throws(() => meridian.setEnv(), /after stop/);
});

test("handles may stop in any order", async (t) => {
  const first = await forTest(t);
  const second = await forTest(t);
  first.setEnv();
  second.setEnv("eu-west-1");
  await first.stop();
  assert.match(await createKey(second.url), new RegExp(`:eu-west-1:${second.account}:`));
  await second.stop();
  assert.deepEqual(changed(), []);
});

test("the variables of a discarded copy of process.env stay out of the original", async (t) => {
  const meridian = await forTest(t);
  const original = process.env;
  process.env = { ...original, AWS_REGION: "eu-north-1" };
  meridian.setEnv();
  process.env = original;
  await meridian.stop();
  assert.deepEqual(changed(), []);
});

test("stop restores both process.env and a copy made after setEnv", async (t) => {
  const meridian = await forTest(t);
  const original = process.env;
  meridian.setEnv();
  process.env = { ...original };
  await meridian.stop();
  const inCopy = changed();
  process.env = original;
  assert.deepEqual({ inCopy, inOriginal: changed() }, { inCopy: [], inOriginal: [] });
});

test("the server ends when its process is killed", { timeout: 120_000 }, async (t) => {
  const script = `import { writeSync } from "node:fs";
    import { start } from "meridian-kms";
    const { url } = await start();
    writeSync(1, (await (await fetch(url + "/_meridian/")).json()).folder);
    process.kill(process.pid, "SIGKILL");`;
  const { stdout: folder } = spawnSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
  assert.match(folder, /meridian/);
  while (existsSync(folder)) await setTimeout(50, undefined, { signal: t.signal }); // the server removes it last
});

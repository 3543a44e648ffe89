// Starts the named image with the LocalStack module of Testcontainers, and uses a key that an init script
// creates as soon as the module returns.
const assert = require("node:assert/strict");
const { LocalstackContainer } = require("@testcontainers/localstack");

const script = {
  content: "#!/bin/bash\nawslocal kms create-key --tags TagKey=_custom_id_,TagValue=orders\n",
  target: "/etc/localstack/init/ready.d/key.sh",
  mode: 0o755,
};

async function main() {
  const container = await new LocalstackContainer(process.argv[2]).withCopyContentToContainer([script]).start();
  try {
    const response = await fetch(container.getConnectionUri(), {
      method: "POST",
      headers: { "content-type": "application/x-amz-json-1.1", "x-amz-target": "TrentService.DescribeKey" },
      body: JSON.stringify({ KeyId: "orders" }),
    });
    assert.equal(response.status, 200, await response.text());
  } finally {
    await container.stop();
  }
}

main();

// KMS for tests: every Region in one process and in memory.
//
//   const meridian = await start();
//   const kms = new KMSClient(meridian.config("us-east-1"));
//   await meridian.stop();
export { ControlError } from "./api.js";
export { forTest, start } from "./lifecycle.js";

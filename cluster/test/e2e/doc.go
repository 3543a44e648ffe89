// Package e2e tests Meridian end to end, with the real binary, real processes, the AWS SDK and the
// AWS CLI.
//
// TestMain builds the binary once. Each test starts its own cluster on free loopback ports and
// removes it afterwards. Tests poll for conditions instead of sleeping.
//
// Most tests use only the command line and the HTTP endpoints. Some also inspect or damage a
// cluster's files, or scan its memory for leaked secrets.
package e2e

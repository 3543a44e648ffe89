// Package stack makes Meridian the single endpoint of an emulated AWS stack.
//
// A [Proxy] streams requests for services other than KMS and STS to an upstream emulator such as
// moto. After a request that may have changed IAM, it mirrors the upstream's users, groups, roles,
// policies and access keys into the cluster's identity file, and only then responds. Without an
// upstream, [Reject] returns an error in the protocol of the requested service.
//
// Forwarded requests are neither authenticated nor authorized, so a Proxy works only while the
// cluster accepts the development access keys.
package stack

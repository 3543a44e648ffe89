// Package stack makes Meridian the single endpoint of an emulated AWS stack.
//
// A [Proxy] streams requests for services other than KMS and STS to a backend emulator such as moto,
// in the caller's account. Four things can happen around a request:
//
//   - If it may change IAM, the proxy mirrors the backend's users, groups, roles, policies and access
//     keys into the cluster's identity file, and only then responds (mirror.go).
//   - If the backend uses its own KMS for it, the proxy translates the key ARNs (backendkeys.go).
//   - If it lists resources by their tags, the proxy adds Meridian's keys (tagging.go). It translates that
//     API's requests in CBOR to JSON (cbor.go).
//   - With [Proxy.EnforceKeys], the proxy makes the KMS requests that the AWS service would make, and
//     turns a failure into that service's error (enforce.go).
//
// Without a backend, [Reject] returns an error in the protocol of the requested service.
//
// Forwarded requests are neither authenticated nor authorized, so a Proxy works only while the
// cluster accepts the development access keys.
package stack

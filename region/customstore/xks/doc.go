// Package xks implements the KMS side of AWS's External Key Store (XKS) proxy API, version 1.0.3.
//
// [Client] implements keymanager.Manager and treats the proxy as untrusted:
//
//   - Each request, including connecting and reading, is limited to [Timeout], and responses are
//     limited in size.
//   - Redirects, fields of the wrong type or length, and wrong integrity values are errors.
//   - TLS 1.2 or later and a valid certificate are always required. A [Route] can specify a custom
//     CA.
//
// The client cannot detect a proxy that uses the wrong key or skips authentication, so KMS first
// encrypts with its own key material (double encryption).
//
// The message types are exported for package xksproxy. [Decode] parses them strictly.
//
// A Client is safe for concurrent use. Close stops the goroutines of its idle connections.
package xks

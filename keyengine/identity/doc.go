// Package identity parses the identity file, which stands in for AWS IAM: it defines accounts,
// users, groups, roles, services, access keys and policies. The package also implements STS
// AssumeRole and AssumeRoleWithWebIdentity.
//
//	d, err := identity.Parse(text)
//	for id, cred := range d.AccessKeys("aws") { … cred.Secret, cred.Caller … }
//	session, apiErr := d.AssumeRole(requestContext, caller, request)
//
// In a [Directory], all references resolve, all policies are valid, access key IDs are unique and
// role trust has no cycles outside mirrored accounts. Parse reports errors with line numbers and
// never includes a secret.
//
// A [Caller] is an authenticated principal with the policies that apply to it. A [Session] is the
// plaintext of a session token; the code that encrypts the token prevents forgery.
//
// The package does no I/O, reads no clock and starts no goroutines. A Directory is immutable and
// safe for concurrent use.
package identity

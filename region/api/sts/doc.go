// Package sts serves the AWS Security Token Service (STS) operations GetCallerIdentity, AssumeRole,
// AssumeRoleWithWebIdentity, GetSessionToken and GetFederationToken on the same endpoints as the KMS
// API.
//
//	h := sts.New(sts.Config{Verifier: verifier, Sessions: store, Partition: "aws", …})
//	if sts.Matches(r) { h.ServeHTTP(w, r) }
//
// Every request, however malformed, gets an XML response that AWS SDKs can parse, or JSON if its
// Accept header asks for that. Assuming a role requires permission from the role's trust policy and the
// caller's own policies. Session credentials are valid on every node in every Region. Secrets never
// appear in logs or errors.
//
// The signatures of web identity tokens are not verified, so the tokens are accepted only where the
// development access keys are. SAML and MFA are not supported.
//
// A Handler is safe for concurrent use and starts no goroutines.
package sts

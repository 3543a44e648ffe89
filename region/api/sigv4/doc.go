// Package sigv4 verifies and creates AWS Signature Version 4 (SigV4) signatures.
//
//	v := &sigv4.Verifier{
//		Credentials: sigv4.Development("aws"),
//		Now:         time.Now,
//		Regions:     func(region string) bool { return region == "eu-west-1" },
//	}
//	signed, apiErr := v.Verify(request, body)
//
// An accepted request was signed with the access key's secret, for this service and a Region served
// here, within five minutes of the current time. Its method, path, query, body, host, x-amz-*
// headers and other signed headers are unmodified, and its session token belongs to the access key.
// Errors match the text and precedence of those from AWS. Signatures are compared in constant time.
//
// The signature is in the Authorization header or, for a presigned request, in the query string. A
// presigned request is valid for X-Amz-Expires, at most one week. As at AWS, every signature for STS is
// valid for 15 minutes instead.
//
// The package does not prevent replay within the validity period, so a service must deduplicate
// writes by [Signed]. Unsigned payloads, chunked signatures and SigV4a are rejected. Unsigned
// headers can be modified in transit; see [Verifier.Verify].
//
// A Verifier is safe for concurrent use and starts no goroutines.
package sigv4

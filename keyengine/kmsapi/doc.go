// Package kmsapi defines the KMS API: the operations, structures, constraints and errors of AWS's
// service model.
//
// scripts/kmsgen generates the _gen.go files from model.json. Struct tags carry the model's
// constraints. UnmarshalJSON decodes untrusted request bodies and [Validate] checks them; both
// return an [Error]. [Member] reads a field that many operations share. As in the service model,
// "member" here means a field of a structure.
//
// Scalar fields are pointers, to distinguish absent from zero. Likewise nil lists, maps and blobs
// are absent and empty ones are present, and the JSON encoding preserves the difference.
//
// To decode a request:
//
//	op, ok := kmsapi.Lookup("CreateKey")
//	in := op.New()
//	err := in.UnmarshalJSON(body)
//	err = kmsapi.Validate(in)
//
// The package is stateless and safe for concurrent use. The operations are implemented in
// keyengine, and the HTTP protocol in region/api/awsjson.
package kmsapi

//go:generate go run github.com/meridian-kms/meridian/scripts/kmsgen

// Package awsjson serves the KMS API over HTTP using the AWS JSON 1.1 protocol.
//
//	h := awsjson.New(awsjson.Config{Dispatch: region.Dispatch, Verifier: verifier, Node: "eu-west-1/2", …})
//	err := httpserver.New(httpserver.Config{Handler: h}).Serve(listener)
//
// Every request, however malformed, gets a response that AWS SDKs can parse, with a request ID.
// Requests are dispatched only after signature verification, decoding and validation. The body size
// limit bounds memory per request. Details of internal errors go only to the log, and bodies are
// never logged.
//
// [kmsapi.Call] retains the raw request so that it can be forwarded to another node, which passes
// it to [Handler.Handle].
//
// A Handler is safe for concurrent use and starts no goroutines.
package awsjson

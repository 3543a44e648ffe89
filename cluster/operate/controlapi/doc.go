// Package controlapi implements the HTTP control API under /_meridian/v1, and a Go client for it.
// Tests in any language use the API to inject faults, move the clock and list the requests that the
// cluster received.
//
// The gateway serves the API; see [NewGateway]. The table in routes.go defines the routes, and a
// test generates openapi.json from it. The manual is docs/formats.md.
//
// The package also manages the access code, which guards this API and the console; see
// [AccessCodeRequired].
package controlapi

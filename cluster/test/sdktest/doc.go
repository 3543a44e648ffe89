// Package sdktest tests real nodes over HTTP with the AWS SDK for Go.
//
// The suite must cover the whole KMS service model: every operation succeeds, every declared error
// occurs, every request and response field is set, and every enum value is used. SDK middleware
// records the actual coverage. The tables in exemptions_test.go list the exceptions, each with a
// reason.
//
// All cases share one cluster of three Regions, one of them in China. A second cluster produces the
// errors for timeouts and loss of quorum.
package sdktest

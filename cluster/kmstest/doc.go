// Package kmstest runs a multi-Region KMS for a Go test, and injects faults into it.
//
//	func TestDecryptRetries(t *testing.T) {
//		meridian := kmstest.Start(t)
//		app := NewApp(meridian.Config("us-east-1"))
//		meridian.AddRule(kmstest.Rule{Effect: kmstest.Throttle, Operation: "Decrypt", Count: 2})
//		...
//	}
//
// Give the code under test [KMS.Config] or [KMS.Client], or [KMS.URL] if it has an endpoint setting.
// For code that loads the SDK's default configuration itself, call [KMS.Setenv] first. The methods of
// [User] are shortcuts for the test itself. The directory cluster/examples/gotest has complete recipes.
//
// # Your AWS account
//
// While any test has a handle, the process's AWS logins are disabled, in the environment and in profiles. Development
// keys, the keys of the server's identity file, endpoints and other settings stay. MERIDIAN_KEEP_CREDENTIALS=1 turns
// this off.
//
// A client or configuration that was made before [Start] is not protected, and neither are credentials in code: their
// requests go to AWS. This TestMain blocks all HTTPS except to loopback. Go reads its proxy settings once, so it has no
// effect if an init function has already sent a request:
//
//	func TestMain(m *testing.M) {
//		os.Setenv("HTTPS_PROXY", "http://127.0.0.1:1") // a closed port
//		os.Setenv("NO_PROXY", "localhost")
//		m.Run()
//	}
//
// # Faults
//
//   - [KMS.AddRule] fails, throttles or delays requests, loses responses or serves stale reads. A Count
//     of 0 means no limit.
//   - [KMS.StopRegion] makes a Region unavailable.
//   - [KMS.Partition], [KMS.PartitionOneWay] and [KMS.SetLag] block or delay replication while all
//     Regions keep serving.
//   - [KMS.SetEventualConsistency] hides recent changes from some requests.
//   - [KMS.SetThrottle] enforces request quotas.
//
// Faults end with the test that set them; a subtest uses [KMS.For]. A rule that never matched fails
// the test. [KMS.Calls] lists the requests that the server received. [KMS.Setup] keeps the faults of
// `meridian explore` out of set-up code.
//
// # Chaos and consistency tests
//
// With [Nodes], and [Init] in TestMain, each Region is a Raft group of processes. [KMS.Leader] and
// [KMS.Followers] name its nodes for [KMS.Kill], [KMS.Pause], [KMS.Isolate] and [KMS.NodeConfig].
// [KMS.CheckConsistency] checks the responses that the test's clients got meanwhile.
//
// # Private, shared and attached servers
//
// By default each call of [Start] runs a private server. With [Shared], the tests of a process use
// one server and each gets its own account. Rules and calls are then restricted to that account, but
// outages, partitions, lag, quotas and the clock affect every test that runs at the same time.
//
// If the environment variable MERIDIAN_ENDPOINT holds the URL of a running server, Start attaches to
// it as to a shared one. It still starts a server for [Private], [SeedFile], [IdentityFile], [Flags],
// [Nodes], or a Region that the running server lacks. MERIDIAN_ACCESS_CODE holds the server's access code,
// if it requires one. Accounts are random unless MERIDIAN_ACCOUNT_SEED is set. Under `meridian explore` and
// `meridian chaos`, a test with a seed or identity file uses their server if that has the same files.
//
// # Errors
//
// Helpers that do not return an error fail the test instead. Helpers that wait share one five-minute
// timeout, which is meant only to catch a hung test.
//
// This is a public package: a test that uses it as the manual shows keeps working in the next release.
package kmstest

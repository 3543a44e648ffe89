// Package compare is a conformance suite for the AWS KMS API. A claim is a test case that states
// one behavior of AWS KMS and cites its source. Claims run against any KMS endpoint.
//
//	all, err := compare.Builtin()
//	report, err := compare.Run(ctx, all.Claims, endpoint.Endpoint{URL: "http://localhost:4566"}, compare.Options{})
//
// The directory claims has one text file per subject. Each claim has a title, a ranked source and
// an ID, which must never change because lists of known differences refer to it:
//
//	source measured 2026
//	claim usage-before-state Sign checks the key usage before the key state
//	Sign KeyId=$macOff Message=text:hello SigningAlgorithm=RSASSA_PSS_SHA_256
//	refused InvalidKeyUsageException: $macOff key usage is GENERATE_VERIFY_MAC which is not valid for Sign.
//
// Requests, values, expect and save use the scenario syntax (docs/scenario-language.md), without the Region
// prefix. Claims add these statements:
//
//	source RANK WHERE          sets the source of later claims or, directly after "claim", of that claim
//	refused CODE: TEXT         expects an error; TEXT "(none)" means no message, CODE alone any message
//	until PATH = VALUE         like expect, but polls
//	in $away OPERATION …       sends the request to the second Region
//	once OPERATION …           does not retry the request while a key is Creating or Updating
//	key NAME Field=value …     creates the key $NAME for this claim only
//	import $key material NAME  imports key material; equal names mean equal bytes
//
// The source of a recorded response also gives its date, and the confidence (high, medium or low)
// that the claim is AWS's rule rather than an accident of one observation:
//
//	source measured stackd/kms/ecc.json date=2026-09-12 confidence=high
//
// The file keys.txt declares shared keys, which are created on first use. For a shared key $mac,
// $macOff is a disabled variant and $macDying a variant that is pending deletion. A key variable
// expands to the key ID in requests and to the ARN in expectations; the suffixes .id and .arn
// override this. $region, $away, $account and $partition describe the endpoint, $nobody is a
// nonexistent key, and $run is the run's unique name, with which alias names must begin.
//
// Run deletes its aliases and schedules the deletion of its keys, even if it is interrupted. Clean
// does the same for a run that was killed. Clean recognizes a key by its description, or by that of
// a related multi-Region key, so a description that a claim sets must begin with $run. Only the AWS
// managed keys that DescribeKey creates for an alias in alias/aws/ remain, free of charge.
//
// A claim that Meridian does not satisfy needs a line in results/meridian.txt and an explanation in
// docs/differences.md. After changing either the claims or that list, regenerate the published
// figures with
//
//	go test ./cluster/study/playground -run Gallery -args -rewrite
//
// The package starts no goroutine.
package compare

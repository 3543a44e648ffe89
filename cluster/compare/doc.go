// Package compare holds claims about AWS KMS, and plays them against any endpoint that speaks its API.
//
//	all, err := compare.Builtin()
//	report, err := compare.Run(ctx, all.Claims, endpoint.Endpoint{URL: "http://localhost:4566"}, compare.Options{})
//
// The claims are text files in the folder claims, one a subject. Each has an id that never changes, because lists of differences name it,
// a sentence, and a source with its rank:
//
//	source measured 2026
//
//	claim usage-before-state A disabled key of another usage: the usage is looked at first
//	Sign KeyId=$macOff Message=text:hello SigningAlgorithm=RSASSA_PSS_SHA_256
//	refused InvalidKeyUsageException: $macOff key usage is GENERATE_VERIFY_MAC which is not valid for Sign.
//
// Calls, values, expect and save are those of scenarios (docs/scenarios.md), without the place. The other lines are:
//
//	source RANK WHERE          before a claim: of all that follow; below claim: of this one
//	refused CODE: TEXT         the call fails so. (none): without a message; only CODE: with any
//	until PATH = VALUE         as expect, but it may take a while
//	in $away OPERATION …       the call goes to the second Region
//	key NAME Field=value …     makes a key of the claim's own, $NAME
//	import $key material NAME  imports key material. Equal names mean equal bytes
//
// The file keys.txt declares keys that claims share, which are made when a claim first names them. $mac is one of them, $macOff the same
// when disabled, and $macDying when it waits for its deletion. In a call such a variable is the key's id, in an answer its ARN; .id and
// .arn choose. $region, $away, $account and $partition are those of the run, $nobody is a key that is not there, and names of aliases
// begin with $run.
//
// Run deletes its aliases and schedules the deletion of its keys, even if it is interrupted. Clean
// does the same for a run that was killed. Clean recognizes a key by its description, or by that of
// a related multi-Region key, so a description that a claim sets must begin with $run.
//
// The package starts no goroutine.
package compare

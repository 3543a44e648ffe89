// Package survival tests whether a user's program survives faults. It implements
// `meridian chaos -- COMMAND`.
//
// [Run] starts the command, and from its first KMS request on injects the faults of a schedule. It
// follows the program's requests in the gateway's request log. Package chaos injects the faults, heals
// the cluster and checks Meridian itself.
//
// These files run the program:
//
//	run.go       options, the cluster, and the checks of Meridian itself
//	inplace.go   the user's own faults in a running cluster
//	drive.go     the steps from the command's start to --check
//	generate.go  the fair schedule; faults.go classifies its faults
//	play.go      injects the faults, and keeps them fair if one overruns
//	opening.go   the faults that are in place before the command starts
//	hold.go      holds an outage until the program has failed over
//	requests.go  follows the request log; output.go keeps the program's output
//	shrink.go    finds the fewest faults that fail the program
//	janitor.go   cleans up even if this process is killed
//
// These are pure functions of the requests, the faults and the exit codes:
//
//	analyze.go    which fault caused each failure
//	operation.go  the outages and failovers of one operation
//	verdict.go    passed, failed or inconclusive, and the deciding fault
//	slowness.go   the failures that only a busy machine explains
//	coverage.go   which kinds of fault the program has survived
//	mistakes.go   recognizes wrong reactions to a fault; package mistake has the fixes for each SDK
//	rejections.go recognizes keys, aliases and permissions that a Region lacks
//	report.go     the report and its text form; junit.go and html.go have the other formats
package survival

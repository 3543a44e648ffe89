// Package survival tests whether a user's program survives faults. It implements
// `meridian chaos -- COMMAND`.
//
// [Run] starts the command, and from its first KMS request on injects the faults of a schedule. It
// follows the program's requests in the gateway's request log. Package chaos injects the faults, heals
// the cluster and checks Meridian itself.
//
//	run.go       options, the cluster, and the checks of Meridian itself
//	drive.go     the steps from the command's start to --check
//	generate.go  the fair schedule
//	play.go      injects the faults, and keeps them fair if one overruns
//	requests.go  follows the request log; output.go keeps the program's output
//	analyze.go   what each fault did to the program's requests
//	mistakes.go  recognizes common mistakes
//	verdict.go   passed, failed or inconclusive
//	shrink.go    finds the fewest faults that fail the program
//	janitor.go   cleans up even if this process is killed
//	report.go    the report and its text form; junit.go and html.go have the other formats
package survival

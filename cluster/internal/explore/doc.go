// Package explore finds the bugs in a program's use of KMS by systematic fault injection.
//
// [Explore] runs a command without faults and records its calls (the baseline). It derives the
// faults that AWS could produce at those calls, and reruns the command once per fault, each time
// against a new in-memory cluster. The exit code and the final state of the keys decide the verdict.
//
//	explore.go  the search loop
//	fault.go    faults, their IDs and their fault rules
//	derive.go   derives and prunes faults
//	server.go   one run's cluster, which records calls and injects the fault
//	command.go  the command's environment and process group
//	state.go    reads and compares final states
//	verdict.go  classifies a run
//	advice.go   the explanation and usual fix of each cause
//	known.go    the file of accepted findings
//	report.go   the report and its text form; junit.go and html.go have the other formats
package explore

// Package explore finds bugs in how a program handles KMS failures, by systematic fault injection.
//
// [Explore] runs a command without faults and records its calls (the baseline). It derives the
// faults that AWS or an operator could cause at those calls, and reruns the command once per fault,
// each time against a new in-memory cluster. The exit code and the final state of the keys decide the
// verdict.
//
//	explore.go    the search loop
//	fault.go      faults, their IDs and their fault rules
//	derive.go     derives and prunes faults
//	trial.go      the steps of one run; package command starts and stops the command
//	server.go     one run's cluster
//	setup.go      exempts set-up code, and tracks the keys that it creates
//	record.go     records calls (call.go) and injects the fault
//	delay.go      injects replication lag
//	hang.go       the time limits while a Region is silent
//	operator.go   the faults that change existing keys: a moved alias or primary
//	instances.go  runs two instances in lockstep
//	state.go      compares final states; inventory.go reads them
//	notes.go      checks the final state of multi-Region keys
//	verdict.go    classifies a run
//	coverage.go   which calls have met the loss of a Region
//	failover.go   explains a failover that has failed, or was slow
//	advice.go     the explanation and usual fix of each cause
//	known.go      the file of accepted findings
//	report.go     the report and its text form; junit.go and html.go have the other formats
package explore

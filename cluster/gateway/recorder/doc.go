// Package recorder records the requests that pass through the gateway, as a history for the consistency checkers.
//
//	recorder.go  writes each request and its response
//	control.go   starts and stops a recording from another process, through record.json
//	monitor.go   marks the faults, and the writes that bypassed the gateway
//	direct.go    counts the requests to the nodes' own ports
//	resume.go    continues from where the previous gateway stopped
//	state.go     records the stored state of keys
//	sweep.go     reads every key once the Regions have converged
//	finallog.go  records what the Regions' logs hold of the recorded writes
//
// The gateway owns a [Recorder], and commands call functions such as [Start] and [Stop]. Recordings never contain
// plaintexts, ciphertexts or tokens.
package recorder

// Package faultlog describes injected faults, and keeps their history: when each began and ended, and
// when an operator changed the cluster in a way that no client request explains.
//
//	log := faultlog.Open(dir, warn)
//	log.Begin(faultlog.Node(faultlog.Paused, "us-east-1/2", "paused"))
//	history, err := log.Read()
//
// The gateway, CLI commands and chaos runs are separate processes, and each can inject faults. The
// history is therefore a file in the data directory, to which the code that injects a fault appends
// one line per change. Readers replay the lines.
//
// An entry begins before its fault is applied, and ends after the fault has been removed from every
// running node. Times are wall-clock times, which are virtual in a synctest bubble.
package faultlog

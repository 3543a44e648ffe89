// Package logtest provides test support for event logs: a conformance suite for eventlog.Log, a
// counter state machine that exposes lost or duplicated records, an in-memory Raft network, and
// Raft stores on a virtual file system that can simulate power loss.
//
// Call [Run] from an implementation's tests. The suite runs inside testing/synctest bubbles, so the
// implementation must not block in system calls.
package logtest

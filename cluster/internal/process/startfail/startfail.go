// Package startfail records why a cluster's gateway, supervisor or nodes cannot start.
//
// The process that sees a failure writes it to a file in the data directory, which stays until the gateway next
// listens. `meridian up` reads it to stop waiting, and `meridian status` to advise something other than that command.
// Nodes have a second file, which stays until the next supervisor starts.
//
// The record only improves messages, so a failure to write or remove it is ignored.
package startfail

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/region/layout"
)

// The processes that can fail, by the names that `meridian logs` accepts.
const (
	Gateway    = "gateway"
	Supervisor = "supervisor"
)

// Persistent is the number of failures in a row from which another attempt is expected to fail too. A single exit
// may be a kill.
const Persistent = 2

// A Failure describes the consecutive failures of one process.
type Failure struct {
	Format  int    `json:"format"`
	Process string `json:"process"`
	Cause   string `json:"cause"` // of the last one, as one line
	Count   int    `json:"count"`
}

func path(d layout.Dir) string { return filepath.Join(string(d), "failed-start.json") }

// Read returns the recorded failure, or the zero value if there is none.
func Read(d layout.Dir) Failure {
	var f Failure
	if err := layout.ReadFile(path(d), &f); err != nil {
		return Failure{}
	}
	return f
}

// Record adds a failure of a process that will be started again.
func Record(d layout.Dir, process, cause string) { add(d, process, cause, 1) }

// RecordFinal adds a failure after which nothing starts the process again. It counts as [Persistent].
func RecordFinal(d layout.Dir, process, cause string) { add(d, process, cause, Persistent) }

func add(d layout.Dir, process, cause string, count int) {
	if d.DiskFull() { // status sees that for itself, and also when it is over
		return
	}
	if earlier := Read(d); earlier.Process == process {
		count += earlier.Count
	}
	cause, _, _ = strings.Cut(cause, "\n")
	_ = layout.WriteFile(path(d), Failure{Format: layout.Format, Process: process, Cause: cause, Count: count}, 0o644)
}

// Clear removes the record.
func Clear(d layout.Dir) { _ = os.Remove(path(d)) }

// LogGatewayError appends err to the gateway's log, for a gateway that has no process of its own to write it.
func LogGatewayError(d layout.Dir, err error) {
	log, openErr := os.OpenFile(d.GatewayLog(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if openErr != nil {
		return
	}
	defer log.Close()
	fmt.Fprintln(log, "meridian:", err)
}

// errorLine matches the first line of the last message of the meridian command or the Go runtime.
var errorLine = regexp.MustCompile(`(?m)^(meridian|panic|fatal error|SIG[A-Z]+): .*`)

// LastError returns the error with which the last run in a process's log ended, or "" if it reported none.
func LastError(logPath string) string {
	text, _ := os.ReadFile(logPath) // an unreadable log reports none
	run := "\n" + string(text)
	if i := strings.LastIndex(run, "\n"+nodelog.StartMarker); i >= 0 {
		run = run[i:]
	}
	return strings.TrimPrefix(errorLine.FindString(run), "meridian: ")
}

// Package exits is the checker "exits" for real processes: no node stops by itself, and no process panics.
//
// A test of Meridian fails for all of these. The consistency check of a user's test fails for any crash, and the test
// of a user's program only for that of a node. They show the rest as a [Warning].
package exits

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/layout"
)

// Name is the checker's name in a verdict.
const Name = "exits"

// Check returns the verdict on one node's crashes since the given time. After one, its notes are the end of the log.
func Check(dir layout.Dir, node string, since time.Time) clients.Verdict {
	return subject{"node " + node, "node"}.crashVerdict(nodelog.FirstCrash(dir, node, since))
}

// CheckRecovered returns the verdict on one node's recovered panics since the given time. After one, its notes are the
// stack.
func CheckRecovered(dir layout.Dir, node string, since time.Time) clients.Verdict {
	return subject{"node " + node, "node"}.panicVerdict(nodelog.FirstPanic(dir, node, since))
}

// CheckServices returns a verdict for the first runtime crash and the first recovered panic of the gateway and of the
// supervisor since the given time, and for a log that cannot be read.
func CheckServices(dir layout.Dir, since time.Time) (crashes, panics []clients.Verdict) {
	supervisor, supervised := process.Supervisor(dir).Find()
	checkLog := func(name, log string, alive bool) {
		s := subject{name, "process"}
		if !supervisor.WholeCluster { // the log of `meridian serve` also has the output of the user's scripts
			crashes = append(crashes, s.crashVerdict(nodelog.FirstRuntimeCrashIn(log, alive, since)))
		}
		panics = append(panics, s.panicVerdict(nodelog.FirstPanicIn(log, since)))
	}
	if supervisor.WholeCluster {
		checkLog("the server", dir.SupervisorLog(), supervised)
	} else {
		checkLog("the gateway", dir.GatewayLog(), process.Gateway(dir).Alive())
		checkLog("the supervisor", dir.SupervisorLog(), supervised)
	}
	return slices.DeleteFunc(crashes, clients.Verdict.OK), slices.DeleteFunc(panics, clients.Verdict.OK)
}

// Warning returns the text for a verdict that did not pass, but does not decide the test.
func Warning(v clients.Verdict) string {
	if v.Violation == "" {
		return "warning: cannot search a log for panics: " + escape.Line(v.Undecided)
	}
	lines := append([]string{"warning: a bug in Meridian: " + v.Violation}, v.Notes...)
	for i, line := range lines {
		lines[i] = escape.Line(line)
	}
	return strings.Join(lines, "\n")
}

// Quote returns lines of a log as the notes of a verdict.
func Quote(excerpt []string) (notes []string) {
	for _, line := range excerpt {
		notes = append(notes, "| "+strings.ReplaceAll(line, "\t", "    "))
	}
	return notes
}

// A subject is the process that a verdict is about.
type subject struct{ name, unit string }

func (s subject) crashVerdict(crash *nodelog.Crash, err error) clients.Verdict {
	v := s.newVerdict(err)
	if crash != nil {
		v.Violation = fmt.Sprintf("%s stopped by itself: %s", s.name, crash.Cause)
		v.Notes = Quote(crash.Excerpt)
	}
	return v
}

func (s subject) panicVerdict(p *nodelog.Panic, err error) clients.Verdict {
	v := s.newVerdict(err)
	if p != nil {
		v.Violation = fmt.Sprintf("%s recovered from a panic: %s", s.name, p.Value)
		v.Notes = Quote(p.Excerpt())
	}
	return v
}

func (s subject) newVerdict(err error) clients.Verdict {
	v := clients.Verdict{Checker: Name, Checked: 1, Unit: s.unit}
	if err != nil {
		v.Undecided = err.Error()
	}
	return v
}

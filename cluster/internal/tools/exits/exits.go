// Package exits is the checker "exits" for real processes: no node stops by itself.
package exits

import (
	"fmt"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/nodelog"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/region/layout"
)

// Name is the checker's name in a verdict.
const Name = "exits"

// Check returns the verdict on one node since the given time. After a crash, its notes are the end of the node's log.
func Check(dir layout.Dir, node string, since time.Time) clients.Verdict {
	v := clients.Verdict{Judge: Name, Checked: 1, Unit: "node"}
	crash, err := nodelog.FirstCrash(dir, node, since)
	switch {
	case err != nil:
		v.Undecided = err.Error()
	case crash != nil:
		v.Violation = fmt.Sprintf("node %s stopped by itself: %s", node, crash.Cause)
		for _, line := range crash.Excerpt {
			v.Notes = append(v.Notes, "| "+strings.ReplaceAll(line, "\t", "    "))
		}
	}
	return v
}

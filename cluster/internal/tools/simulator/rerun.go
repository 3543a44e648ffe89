package simulator

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/report"
)

// Rerun returns the part of an HTML report that says how to repeat the trial.
func (t Trial) Rerun() []report.Block {
	const exact = "The same build repeats this simulation exactly."
	if command := t.command(); command != "" {
		return []report.Block{report.Text(exact), report.Code(command)}
	}
	file, _ := json.MarshalIndent(t, "", "  ") // cannot fail for these types
	return []report.Block{
		report.Text(exact + " Save the text below the command as run.json."),
		report.Code("meridian chaos --simulate --replay run.json"),
		report.Code(file),
	}
}

// command returns a command line that generates the trial from its seed, or "" if the trial needs a file.
func (t Trial) command() string {
	command := fmt.Sprintf("meridian chaos --simulate --seed %d", t.Seed)
	if t.Plant {
		command += " --plant"
	}
	s := Settings{Plant: t.Plant}
	if reflect.DeepEqual(s.Trial(t.Seed), t) {
		return command
	}
	s.For = time.Duration(t.For)
	s.Clients = t.Clients
	s.Pace = time.Duration(t.Pace)
	s.Regions = t.Regions
	s.Nodes = t.Nodes
	if !reflect.DeepEqual(s.Trial(t.Seed), t) {
		return ""
	}
	return fmt.Sprintf("%s --for %s --clients %d --pace %s --regions %s --nodes %d",
		command, s.For, s.Clients, s.Pace, strings.Join(s.Regions, ","), s.Nodes)
}

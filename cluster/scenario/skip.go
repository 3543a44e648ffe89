package scenario

import (
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/errkind"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

// SkipReason explains why backend w cannot run the scenario, or returns "" if it can.
func SkipReason(s *Scenario, w world.World) string {
	if err := CheckBackend(s, w); err != nil {
		return err.Error()
	}
	return ""
}

// CheckBackend returns an error if backend w cannot run the scenario.
func CheckBackend(s *Scenario, w world.World) error {
	if reason, ok := s.Not[w.Name()]; ok {
		return errors.New(reason)
	}
	for _, region := range s.Regions {
		if err := checkNodeCount(s, region, len(w.Nodes(region))); err != nil {
			return err
		}
	}
	for _, f := range s.Needs() {
		if err := w.Can(f); err != nil {
			return err
		}
	}
	if reason := lagConflict(s, w); reason != "" {
		return errors.New(reason)
	}
	return nil
}

// checkNodeCount returns an error if the scenario needs more than the n nodes that a Region has.
func checkNodeCount(s *Scenario, region string, n int) error {
	if n == 0 {
		return errkind.Fixable{
			Text:    "the cluster has no Region " + region + ": start one with",
			Command: "meridian up --regions " + strings.Join(s.Regions, ","),
		}
	}
	if n >= s.Nodes {
		return nil
	}

	problem := fmt.Sprintf("%s has %d node(s), but the scenario needs %d", region, n, s.Nodes)
	if n == 1 { // as under `meridian serve`
		command := fmt.Sprint("meridian up --nodes ", s.Nodes)
		return errkind.Fixable{Text: problem + ": start a cluster with", Command: command}
	}
	return errkind.Fixable{Text: problem + ": add one with", Command: "meridian add " + region}
}

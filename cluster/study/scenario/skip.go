package scenario

import (
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// SkipReason explains why backend b cannot run the scenario, or returns "" if it can.
func SkipReason(s *Scenario, b world.Backend) string {
	if err := CheckBackend(s, b); err != nil {
		return err.Error()
	}
	return ""
}

// CheckBackend returns an error if backend b cannot run the scenario.
func CheckBackend(s *Scenario, b world.Backend) error {
	if reason, ok := s.SkipReasons[b.Name()]; ok {
		return errors.New(reason)
	}
	for _, region := range s.Regions {
		n := len(b.Nodes(region))
		if n == 0 {
			return missingRegionError(s, region, b.Regions())
		}
		if err := checkNodeCount(s, region, n); err != nil {
			return err
		}
	}
	for _, f := range s.Needs() {
		if err := b.Supports(f); err != nil {
			return err
		}
	}
	if reason := lagConflict(s, b); reason != "" {
		return errors.New(reason)
	}
	return nil
}

// missingRegionError reports that a Region of the scenario is not among the available ones. A scenario without a
// "regions" line needs all default Regions, even those that no step names.
func missingRegionError(s *Scenario, region string, available []string) error {
	remedy := "start one with"
	if !isBuiltIn(s) {
		header := "regions " + strings.Join(available[:min(len(available), maxRegions)], " ")
		remedy = "write `" + header + "` before the first step and use only those, or start a cluster with"
	}
	return errkind.Fixable{
		Text:    "the cluster has no Region " + region + ": " + remedy,
		Command: "meridian up --regions " + strings.Join(s.Regions, ","),
	}
}

// checkNodeCount returns an error if the scenario needs more than the n nodes that a Region has.
func checkNodeCount(s *Scenario, region string, n int) error {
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

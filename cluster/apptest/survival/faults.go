package survival

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// An injection is a fault that has run. Its times are relative to the program's first request.
type injection struct {
	chaos.Fault
	begin   time.Duration // before the fault was injected
	undoing time.Duration // before anything was done to end it
	end     time.Duration // after it was undone
	err     string        // why it could not be injected or undone
	// absorbed is set if the program is back in the Region after an initial fault, and so has no reason to avoid it.
	absorbed bool

	// These describe a generated outage.
	stayed    bool // its requests went to no other Region
	outlasted bool // it stayed, and the command or its load exited before the outage was ended
}

// regionsOf returns the Regions that a fault names. There are none if it applies to the whole cluster.
func regionsOf(f chaos.Fault) (regions []string) {
	for _, place := range faultspec.Members(f.Places...) {
		region, _, _ := strings.Cut(place, "/")
		if !slices.Contains(regions, region) {
			regions = append(regions, region)
		}
	}
	return regions
}

// reaches returns a function that reports whether a fault can affect the requests to a Region.
func reaches(f chaos.Fault) func(region string) bool {
	regions := regionsOf(f)
	everywhere := regions == nil || f.Kind == chaos.MovePrimary
	return func(region string) bool { return everywhere || slices.Contains(regions, region) }
}

// impaired returns the Region whose clients a fault affects, or "" if it affects only replication.
func impaired(f chaos.Fault) string {
	regions := regionsOf(f)
	isolatesRegion := f.Kind == chaos.Isolate && f.Places[0] == regions[0]
	if len(regions) != 1 || isolatesRegion || f.Kind == chaos.MovePrimary {
		return ""
	}
	return regions[0]
}

// isOutage reports whether a fault takes a Region down.
func isOutage(f chaos.Fault) bool {
	region := impaired(f)
	stopsService := f.Kind == chaos.Kill || f.Kind == chaos.Pause || (f.Kind == chaos.Outage && !isPartialOutage(f))
	return stopsService && region != "" && (f.Places[0] == region || f.Places[0] == region+"/majority")
}

// isPartialOutage reports whether a fault is an outage rule that spares some of a client's requests.
func isPartialOutage(f chaos.Fault) bool {
	rule := rules.Rule{Attempts: f.Attempts}
	sampled := 0 < f.P && f.P < 1
	filtered := f.Flags["operation"] != "" || f.Flags["key"] != ""
	return f.Kind == chaos.Outage && (rule.SparesRetries() || f.Count > 0 || sampled || filtered)
}

// isSilence reports whether a fault makes a Region hold requests without a response.
func isSilence(f chaos.Fault) bool { return f.Kind == chaos.Outage && f.Mode == rules.ModeHang }

// isTransient reports whether a fault fails single requests, which a client should retry.
func isTransient(f chaos.Fault) bool {
	if isPartialOutage(f) {
		return !isSilence(f)
	}
	return f.Kind == chaos.Throttle || f.Kind == chaos.Error || f.Kind == chaos.LostResponse
}

// isRule reports whether a fault rule injects the fault. The request log then shows which requests it has hit.
func isRule(f chaos.Fault) bool { return faultspec.Lookup(string(f.Kind)).IsRule }

// changesKeys reports whether a fault can make a Region reject a request that it has served before.
func changesKeys(f chaos.Fault) bool {
	return f.Kind.ChangesKeys() || f.Kind == chaos.Clock
}

// formOf describes what a client sees during an outage.
func formOf(outage chaos.Fault) string {
	switch {
	case outage.Kind == chaos.Kill:
		return "killed nodes"
	case outage.Kind == chaos.Pause:
		return "paused nodes"
	case outage.Mode == rules.ModeRefuse:
		return "closed connections"
	case outage.Mode == rules.ModeHang:
		return "silence"
	}
	return "errors"
}

// kindName returns the name by which the report groups faults. Each form of a Region's outage has its own.
func kindName(f chaos.Fault) string {
	if isOutage(f) {
		return fmt.Sprintf("outage of %s (%s)", impaired(f), formOf(f))
	}
	if isPartialOutage(f) {
		return "partial outage"
	}
	return string(f.Kind)
}

// plainName explains a kind of fault whose name in a schedule does not explain itself, and returns others unchanged.
func plainName(kind string) string { return cmp.Or(faultspec.Lookup(kind).Noun, kind) }

// describe names a fault and its Region for a reader who does not know the syntax of a schedule.
func describe(f chaos.Fault) string {
	name := plainName(kindName(f))
	if region := impaired(f); region != "" && !isOutage(f) {
		return name + " in " + region
	}
	return name
}

package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// verifyStates replays each node's event log, and compares the result with its state and with the other
// nodes at the same position.
func (sim *simulation) verifyStates(faults []chaos.Applied) clients.Verdict {
	v := clients.Verdict{Checker: "logs", Unit: "records"}
	file, err := layout.ReadCluster(sim.c.Dir)
	if err != nil {
		v.Undecided = err.Error()
		return v
	}
	digests := map[string]string{} // by Region and position
	for _, name := range file.Nodes() {
		disk, dir := sim.c.Machines.State(name)
		place := keyengine.Place{Partition: arn.PartitionOf(layout.RegionOf(name)), Region: layout.RegionOf(name)}
		found, err := statedb.Verify(disk, dir, region.Domain{Place: place}, nil)
		// A restore must not bring back material that was deleted after the backup, although the key still lists it.
		if mayLackMaterial(place.Region, faults) && slices.ContainsFunc(found.Findings, isMissingMaterial) {
			found.Findings = slices.DeleteFunc(found.Findings, isMissingMaterial)
			v.Notes = append(v.Notes, "unjudged: key material is missing on "+name+" after a restore from a backup")
		}
		if err != nil || !found.ChainOK || len(found.Findings) > 0 {
			text := fmt.Sprintf("replaying the event log of %s does not reproduce its state: %v, %q",
				name, err, found.Findings)
			v.Violation = cmp.Or(v.Violation, text)
			continue
		}
		v.Checked += int(found.Meta.Seq)
		position := fmt.Sprint(place.Region, " at record ", found.Meta.Seq)
		if other, ok := digests[position]; ok && other != found.Digest.String() {
			v.Violation = cmp.Or(v.Violation, "the nodes of "+position+" have different states")
		}
		digests[position] = found.Digest.String()
	}
	return v
}

// mayLackMaterial reports whether the faults can have left a Region with the ID of a material but not its bytes. That
// takes a restore from a backup, whose IDs any other Region copies when it recovers.
func mayLackMaterial(region string, faults []chaos.Applied) bool {
	recoveries := []string{faultspec.ModeBackup, faultspec.ModeSurvivor, faultspec.ModeEmpty}
	restores := func(a chaos.Applied) bool { return a.Fault.Kind == loseRegion && a.Fault.Mode == faultspec.ModeBackup }
	recovers := func(a chaos.Applied) bool {
		return a.Fault.Kind == loseRegion && a.Fault.Places[0] == region && slices.Contains(recoveries, a.Fault.Mode)
	}
	return slices.ContainsFunc(faults, restores) && slices.ContainsFunc(faults, recovers)
}

func isMissingMaterial(p diagnosis.Problem) bool { return p.MissingMaterial != nil }

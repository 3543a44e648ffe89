package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/meridian-kms/meridian/cluster/apptest/attach"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
)

// userRegion returns the Region that the user's environment selects, or "" if that is no AWS Region.
func (a *app) userRegion() string {
	region := cmp.Or(a.env("AWS_REGION"), a.env("AWS_DEFAULT_REGION"))
	if !awsregion.Exists(region) {
		return ""
	}
	return region
}

// regionsFrom returns the Regions of a program's server without --regions: first, unless it is empty, and then the
// default ones.
func regionsFrom(first string) []string {
	regions := operate.DefaultRegions()
	if first == "" {
		return regions
	}
	others := slices.DeleteFunc(regions, func(region string) bool { return region == first })
	return append([]string{first}, others...)
}

// programRegion returns a program's default Region: the preferred one if the server has it, or else its first. The
// result is empty if that is the Region which the program gets in any shell.
func programRegion(preferred string, served []string) string {
	usual := preferred == served[0] && preferred == operate.DefaultRegions()[0]
	if usual || !slices.Contains(served, preferred) {
		return ""
	}
	return preferred
}

// placeSeeds returns a copy of seeds, which may be nil, in which each key has a Region. A key that names none gets the
// program's Region, which is home unless that is empty. If it has a replica there, it gets the first of served in
// which it has none. placeSeeds also returns the Regions that it has chosen.
func placeSeeds(seeds *seed.File, fallback string, served []string) (placed *seed.File, chosen []string, err error) {
	if seeds == nil {
		return nil, nil, nil
	}
	candidates := append([]string{cmp.Or(fallback, served[0])}, served...)
	placed = new(*seeds)
	placed.Keys = slices.Clone(seeds.Keys)
	for i := range placed.Keys {
		key := &placed.Keys[i]
		if key.Region != "" {
			continue
		}
		lacksReplica := func(region string) bool {
			return !slices.ContainsFunc(key.Replicas, func(r seed.Replica) bool { return r.Region == region })
		}
		key.Region = candidates[max(slices.IndexFunc(candidates, lacksReplica), 0)]
		if !slices.Contains(chosen, key.Region) {
			chosen = append(chosen, key.Region)
		}
	}
	return placed, chosen, placed.AssignRegions(served)
}

// noteStartOver announces a second attempt at a search. A test library ignores the user's Region, so its tests can
// need the seeded keys in another one.
func (a *app) noteStartOver(region string) {
	a.note("a test expects the seeded keys in %s, so starting again in that Region", region)
}

// reportOwnServer tells explore or chaos, if this process runs under one, of a new server, which gets no faults.
func reportOwnServer(ctx context.Context) {
	if attach.Brokered() {
		// A short test may already be stopping the server.
		ctx = context.WithoutCancel(ctx)
		_, _ = attach.CanAttach(ctx, attach.Request{StartsOwn: true}) // an ended search must not stop the server
	}
}

package waitcause

import (
	"cmp"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/replication/relay"
)

// checkLinks finds the obstacles to replication between the Regions.
func (f *findings) checkLinks(regions []view.RegionStatus) {
	for _, from := range regions {
		for _, to := range regions {
			if from.Region != to.Region {
				f.checkLink(from, to)
			}
		}
	}

	if f.wait.Goal != Delivered && len(f.symptoms) == 0 {
		f.symptoms = Cause{{Text: "the Regions have not converged"}}
	}
}

func (f *findings) checkLink(from, to view.RegionStatus) {
	var backlog relay.Lag
	for _, l := range f.status.PendingLinks {
		if l.From == from.Region && l.To == to.Region {
			backlog = l
		}
	}
	if backlog.PendingKeys == 0 && f.wait.Goal != LinksConverged {
		return
	}

	for _, region := range []string{from.Region, to.Region} {
		if slices.Contains(f.status.SyncPaused, region) && !slices.Contains(f.syncPaused, region) {
			f.syncPaused = append(f.syncPaused, region)
		}
	}
	faults := linkfault.Faults(f.status.Faults).Between(from.Region, to.Region)
	if faults.Separate(cmp.Or(from.Leader, from.Region), cmp.Or(to.Leader, to.Region)) {
		f.blocking = append(f.blocking, faults...)
	} else {
		f.suspects = append(f.suspects, faults...)
	}
	if slices.Contains(from.DownLinks, to.Region) {
		f.unfixable = append(f.unfixable, Reason{Text: from.Region + " cannot reach " + to.Region})
	}
	if backlog.DelayedKeys > 0 && f.wait.Goal != Delivered {
		f.lagging = true
	}
}

package view

import (
	"cmp"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Profile renders a lag profile (the configured replication delays) for `meridian lag show` and
// `meridian lag set`.
func Profile(p *lagprofile.Profile) string {
	name := cmp.Or(faultlog.LagName(p.Name), "instant")
	text := escape.Sprintf("%s, seed %d, at most %v\n", name, p.Seed, p.Longest())
	if len(p.Classes)+len(p.Links) == 0 && len(p.LocalDelays()) == 0 {
		return text
	}
	return text + Table(func(row func(string, ...any)) {
		row("LINK\tCLASS\tDELAY")
		list := func(link string, classes map[lagprofile.Class]lagprofile.Dist) {
			for _, class := range slices.Concat(lagprofile.Classes(), lagprofile.LocalClasses()) {
				if d, ok := classes[class]; ok {
					row("%s\t%s\t%v", link, class, d)
				}
			}
		}
		list("all", p.Classes)
		if p.Announcement.Longest() > 0 {
			row("all\t%s\t%v for announcements", lagprofile.Primary, p.Announcement)
		}
		for _, r := range p.Links {
			arrow := "->"
			if r.Both {
				arrow = "<->"
			}
			list(r.From+" "+arrow+" "+r.To, r.Classes)
		}
		list("within a Region", p.LocalDelays())
	})
}

package operate

import (
	"maps"

	"github.com/meridian-kms/meridian/region/layout"
)

// rememberOmitted records in restored the Regions that it lacks, but that original has or remembers.
func rememberOmitted(restored, original *layout.Cluster) {
	omitted := map[string]layout.OmittedRegion{}
	maps.Copy(omitted, original.Omitted)
	for _, r := range original.Regions {
		omitted[r.Name] = layout.OmittedRegion{SigningKeys: r.SigningKeys(), Life: r.Life}
	}
	for _, r := range restored.Regions {
		delete(omitted, r.Name)
	}
	if len(omitted) > 0 {
		restored.Omitted = omitted
	}
}

// replaceOmitted makes the new Region r the successor of the omitted Region of that name, if c has one. As after
// `recover-region --empty`, the old signatures stay valid, and a new life tells r that it has lost its log.
func replaceOmitted(c *layout.Cluster, r *layout.Region) {
	former, ok := c.Omitted[r.Name]
	if !ok {
		return
	}
	r.FormerKeys = former.SigningKeys
	r.NewLife(former.Life)

	c.Omitted = maps.Clone(c.Omitted) // shallow copies of c share the map
	delete(c.Omitted, r.Name)
}

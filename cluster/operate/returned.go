package operate

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// This file lets `meridian explain` say what `meridian doctor` does about the keys that returned to a Region.

// ReturnedKeyAdvice returns the warnings of [Diagnose] about those keys.
func (c *Cluster) ReturnedKeyAdvice(ctx context.Context) (advice []string) {
	for _, finding := range c.returnedKeyFindings(ctx) {
		advice = append(advice, finding.Text)
	}
	return advice
}

// LostPolicy reports whether a key has returned to a Region without its policy, and still has the default one.
func (c *Cluster) LostPolicy(ctx context.Context, region string, key keyengine.Ref) (lost bool) {
	r, ok := c.snapshot().Region(region)
	if !ok {
		return false
	}
	c.eachKeyOf(ctx, r, func(ref keyengine.Ref, line adminapi.KeyListing) {
		lost = lost || (ref == key && line.ReturnedAt != 0)
	})
	return lost
}

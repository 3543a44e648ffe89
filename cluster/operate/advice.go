package operate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/region/layout"
)

// advice returns, as one line, the repair advice that `meridian status` gives for the named Regions
// or nodes. It is empty if they are healthy or the status is unavailable.
func (c *Cluster) advice(ctx context.Context, places ...string) string {
	s, err := c.Client().Status(ctx)
	if err != nil {
		return ""
	}
	var text []string
	for _, a := range s.Advice() {
		if slices.ContainsFunc(places, func(place string) bool { return a.Concerns(layout.RegionOf(place)) }) {
			text = append(text, a.Text("meridian"))
		}
	}
	return strings.Join(text, "; ")
}

// withAdvice appends repair advice for the named Regions or nodes to err, unless err is a usage
// error or ctx is canceled.
func (c *Cluster) withAdvice(ctx context.Context, err error, places ...string) error {
	if err == nil || errors.Is(err, ErrUsage) || ctx.Err() != nil {
		return err
	}
	if text := c.advice(ctx, places...); text != "" {
		return advice.Append(err, ". Advice: "+text)
	}
	return err
}

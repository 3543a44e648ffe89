package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/internal/duration"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
)

// maxOffset is the maximum offset of Region time (the adjustable clock behind key dates) from real
// time, in seconds.
const maxOffset = keyengine.MaxClockOffset / 1000

// clockSyncInterval is how often the supervisor checks for Regions whose clock offset is behind.
const clockSyncInterval = time.Second

// recordOffset persists the target clock offset before any Region is advanced. The nodes on this machine obey it from
// then on. The offset never decreases.
func (c *Cluster) recordOffset(seconds int64) error {
	return c.update(func(file *layout.Cluster) error {
		file.ClockOffsetSeconds = max(file.ClockOffsetSeconds, seconds)
		return nil
	})
}

// syncClocks advances the named Regions to the persisted clock offset, skipping those without a
// quorum.
func (c *Cluster) syncClocks(ctx context.Context, names ...string) error {
	file, err := layout.ReadCluster(c.Dir)
	if err != nil || file.ClockOffsetSeconds == 0 {
		return err
	}
	var g errgroup.Group
	for _, p := range c.newClockStepper().regions {
		if slices.Contains(names, p.region.Name) && c.hasQuorum(p.region.Name) {
			g.Go(func() error { return p.retry(ctx, advanceTo(file.ClockOffsetSeconds*1000, unknownTarget)) })
		}
	}
	return g.Wait()
}

// runClockSync advances each Region to the persisted clock offset as soon as it is reachable, until
// ctx is canceled. A leader on another machine needs that. It also clears the fence of a Region that has returned.
func (c *Cluster) runClockSync(ctx context.Context) {
	type regionLife struct { // a recovery can return a Region to an earlier offset
		name string
		life uint64
	}
	synced := make(map[regionLife]int64)
	for {
		now := c.reloaded()
		for _, p := range now.newClockStepper().regions {
			key := regionLife{p.region.Name, p.region.Life}
			offset := now.File.ClockOffsetSeconds
			if synced[key] >= offset && !p.region.Fenced {
				continue
			}
			err := p.try(ctx, advanceTo(offset*1000, unknownTarget))
			if err == nil {
				err = now.setFenced(p.region.Name, false)
			}
			if err == nil {
				synced[key] = offset
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-wake.Tick(clockSyncInterval):
		}
	}
}

// setFenced records whether the clock may advance while the named Region does not respond. Only a Region with a remote
// voter needs that record.
func (c *Cluster) setFenced(name string, fenced bool) error {
	r, ok := c.snapshot().Region(name)
	if !ok {
		return nil
	}
	fenced = fenced && r.HasRemoteVoter()
	if r.Fenced == fenced {
		return nil
	}
	return c.membership().UpdateRegion(name, func(r *layout.Region) { r.Fenced = fenced })
}

// ParseSpan parses a positive duration in days, hours, minutes and whole seconds, such as 30d,
// 1h30m or 7d12h.
func ParseSpan(text string) (time.Duration, error) {
	if strings.HasPrefix(text, "-") {
		return 0, fmt.Errorf("%w: the duration must be positive, such as 30d, 12h or 1h30m", ErrUsage)
	}
	d, err := duration.Parse(text)
	switch {
	case err != nil, strings.HasPrefix(text, "+"):
		return 0, fmt.Errorf("%w: %.80q is not a duration such as 30d, 12h or 1h30m", ErrUsage, text)
	case d == 0:
		return 0, fmt.Errorf("%w: the duration %.80s must be greater than zero", ErrUsage, text)
	case d%time.Second != 0:
		return 0, fmt.Errorf("%w: the duration %.80s is not a whole number of seconds", ErrUsage, text)
	case d > maxOffset*time.Second:
		return 0, fmt.Errorf("%w: the duration %.80s exceeds the maximum of 100 years", ErrUsage, text)
	}
	return d, nil
}

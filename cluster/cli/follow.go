package cli

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// reopenInterval is how often a command with --follow checks for the cluster that replaces a deleted one.
const reopenInterval = 250 * time.Millisecond

// A logSource is the cluster whose logs `events` or `audit` reads, with the flags that refer to its contents.
type logSource struct {
	controlapi.Inspector
	regions []string // --region
	keyName string   // --key
	keyID   string   // of keyName
	// endpoint is set if the data directory was found by asking a server. The next server there may have another.
	endpoint string
	// lacksRegion means that one of regions is gone, as after a reset of a server that starts them on demand. To
	// see it return, the source follows all Regions and drops the others.
	lacksRegion bool
}

// Events implements controlapi.Inspector.
func (s *logSource) Events(
	ctx context.Context, regions []string, q adminapi.EventQuery, show func(*timeline.Entry) error,
) error {
	if !s.lacksRegion {
		return s.Inspector.Events(ctx, regions, q, show)
	}
	return s.Inspector.Events(ctx, nil, q, func(e *timeline.Entry) error {
		if !slices.Contains(regions, e.Region) {
			return nil
		}
		return show(e)
	})
}

// Audit implements controlapi.Inspector.
func (s *logSource) Audit(ctx context.Context, q client.AuditQuery, show func(*audit.Record) error) error {
	if !s.lacksRegion {
		return s.Inspector.Audit(ctx, q, show)
	}
	everywhere := q
	everywhere.Regions = nil
	return s.Inspector.Audit(ctx, everywhere, func(r *audit.Record) error {
		if !slices.Contains(q.Regions, r.Event.Region) {
			return nil
		}
		return show(r)
	})
}

// openLogs connects to the target, and resolves keyName if it is set.
func (a *app) openLogs(ctx context.Context, keyName string, regions []string) (*logSource, error) {
	s := &logSource{regions: regions, keyName: keyName, keyID: keyName}
	in, err := a.inspectWithKeyFilter(ctx, &s.keyID, regions)
	if err != nil {
		return nil, err
	}
	s.Inspector = in

	if t := a.target.Load(); t.remote == nil && t.dir != a.data && !t.inParent {
		file, err := layout.ReadCluster(layout.Dir(t.dir))
		if err != nil {
			return nil, err
		}
		s.endpoint = "http://" + file.Addr(file.Port)
	}
	return s, nil
}

// regionNames returns the Regions in --region, or else those that the cluster has now.
func (s *logSource) regionNames(ctx context.Context) ([]string, error) {
	if len(s.regions) > 0 {
		return s.regions, nil
	}
	summary, err := s.Summary(ctx)
	return summary.Regions, err
}

// readLogs calls read, and starts over whenever the cluster that it follows is reset or purged. It updates s first.
func (a *app) readLogs(ctx context.Context, s *logSource, follow bool, read func(context.Context) error) (err error) {
	defer func() {
		if follow && ctx.Err() != nil {
			err = nil // a signal is how --follow ends, whichever request it interrupts
		}
	}()

	for {
		if err := read(ctx); !errors.Is(err, freshness.ErrReplaced) {
			return err
		}
		freshness.Report(ctx, freshness.StartOver)

		if err := a.awaitLogs(ctx, s); err != nil {
			return err
		}
		ctx = a.warnIfStale(ctx, s.regions...) // the old cluster's outages are over
	}
}

// awaitLogs waits until there is a new cluster, and it has the alias that s may name. Like a stream, it fails
// if the server that it reads over HTTP stops.
func (a *app) awaitLogs(ctx context.Context, s *logSource) error {
	ctx = freshness.Watch(ctx, func(freshness.Notice) {}) // a starting cluster has no leaders
	announce := sync.OnceFunc(func() { a.noteUnlessJSON("waiting for %s to name one key again", s.keyName) })
	for wake.Sleep(ctx, reopenInterval) == nil {
		err := a.reopenLogs(ctx, s)
		serverStopped := s.endpoint == "" && errors.As(err, new(*url.Error))
		if serverStopped {
			return err
		}
		if err != nil {
			continue
		}

		resolved := s.resolveAlias(ctx, a.env("MERIDIAN_ACCOUNT"))
		if resolved {
			return nil
		}
		announce()
	}
	return ctx.Err()
}

// reopenLogs points s at the new cluster.
func (a *app) reopenLogs(ctx context.Context, s *logSource) error {
	if s.endpoint != "" {
		t, err := a.connect(ctx, s.endpoint)
		if err != nil {
			return err
		}
		a.target.Store(&t)
		if t.hasLocalDir() {
			a.target.Store(&target{dir: t.overview.Dir})
		}
	}
	in, err := a.inspector(ctx)
	if err != nil {
		return err
	}
	summary, err := in.Summary(ctx)
	if err != nil {
		return err
	}
	s.Inspector = in
	s.lacksRegion = slices.ContainsFunc(s.regions, func(r string) bool { return !slices.Contains(summary.Regions, r) })
	return nil
}

// resolveAlias updates keyID if keyName is an alias. It returns false if that fails.
func (s *logSource) resolveAlias(ctx context.Context, account string) bool {
	name, err := arn.Parse(s.keyName)
	if err != nil || !name.Form.IsAlias() {
		return true
	}

	// FindKey sends DescribeKey, so polling it would fill the audit log with failures.
	keys, err := s.Keys(ctx, controlapi.KeyQuery{})
	isNamed := func(alias string) bool { return strings.HasSuffix(s.keyName, alias) }
	hasAlias := func(k listedKey) bool { return slices.ContainsFunc(k.Aliases, isNamed) }
	if err != nil || !slices.ContainsFunc(listedKeys(keys.States), hasAlias) {
		return false
	}
	key, err := s.FindKey(ctx, account, s.keyName, s.regions)
	if err != nil {
		return false
	}
	s.keyID = key.ID
	return true
}

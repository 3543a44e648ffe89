package controlapi

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// Inspector queries a cluster without changing it. [Inspect] implements it with the cluster's
// directory. [Client.Inspector] implements it with the inspection routes, which call Inspect.
type Inspector interface {
	Summary(context.Context) (Summary, error)
	Status(context.Context) (view.Status, error)
	// FindKey resolves a full or short key ID, an ARN or an alias. It looks for an alias name in account, if
	// that is set, and then in the default account.
	FindKey(ctx context.Context, account, name string, regions []string) (client.KeyName, error)
	// Keys returns the keys that q selects, without policies, tags and grants.
	Keys(ctx context.Context, q KeyQuery) (KeyStates, error)
	KeyStates(ctx context.Context, regions []string, key client.KeyName, at adminapi.KeyQuery) (KeyStates, error)
	Explain(ctx context.Context, region string, q adminapi.Question) (adminapi.ExplainResponse, error)
	Events(ctx context.Context, regions []string, q adminapi.EventQuery, show func(*timeline.Entry) error) error
	Audit(ctx context.Context, q client.AuditQuery, show func(*audit.Record) error) error
	FaultHistory(context.Context) (faultlog.History, error)
}

// Summary is what a cluster can report without contacting a node.
type Summary struct {
	Regions []string  `json:"regions"` // the first is the default Region
	Time    time.Time `json:"time"`    // an estimate of Region time
	// how far Region time is ahead of the wall clock, or of fixedAt
	OffsetSeconds int64 `json:"offsetSeconds,omitempty"`
	// the time that stands in for the wall clock, if the clock is fixed
	FixedAt *time.Time `json:"fixedAt,omitempty"`
}

// A KeyQuery selects keys. The zero value selects every key of every Region.
type KeyQuery struct {
	Regions []string
	Account string
	Limit   int // if positive, selects only the first keys of each Region by account and ID, and no deleted ones
}

// KeyStates holds one state per key and Region.
type KeyStates struct {
	States      []adminapi.KeyState `json:"states"`
	Unreachable []string            `json:"unreachable,omitempty"` // Regions that did not respond
	Stale       []string            `json:"stale,omitempty"`       // Regions that may lack acknowledged writes
	Omitted     int                 `json:"omitted,omitempty"`     // number of states beyond the query's limit
}

// Inspect returns an Inspector for a cluster whose directory is on this machine. It needs no
// gateway.
func Inspect(c *client.Client) Inspector { return localInspector{c} }

type localInspector struct{ *client.Client }

func (l localInspector) Summary(context.Context) (Summary, error) {
	return Summary{
		Regions:       l.Layout.Names(),
		Time:          l.RegionTime(),
		OffsetSeconds: int64(l.ClockOffset() / time.Second),
		FixedAt:       l.Layout.Fixed.Clock,
	}, nil
}

func (l localInspector) FaultHistory(context.Context) (faultlog.History, error) {
	return faultlog.Open(l.Dir, nil).Read()
}

func (l localInspector) FindKey(ctx context.Context, account, name string, regions []string) (client.KeyName, error) {
	name, err := expandKeyID(ctx, l.Client, name)
	if err != nil {
		return client.KeyName{}, err
	}
	c := *l.Client
	c.Account = account
	return c.FindKey(ctx, name, regions)
}

// Explain also accepts an operation's name as the action, because the audit log shows that.
func (l localInspector) Explain(
	ctx context.Context, region string, q adminapi.Question,
) (adminapi.ExplainResponse, error) {
	if _, isOperation := kmsapi.Lookup(q.Action); isOperation {
		q.Action = "kms:" + q.Action
	}
	key, err := expandKeyID(ctx, l.Client, q.Key)
	if err != nil {
		return adminapi.ExplainResponse{}, err
	}
	q.Key = key
	return l.Client.Explain(ctx, region, q)
}

func (l localInspector) Keys(ctx context.Context, q KeyQuery) (KeyStates, error) {
	held, unreachable, err := l.FilteredKeys(ctx, q.Regions, adminapi.KeyFilter{Account: q.Account, First: q.Limit})
	keys := KeyStates{States: held.States, Unreachable: unreachable, Stale: freshness.StaleRegions(ctx)}
	for _, rest := range held.Remainders {
		keys.Omitted += rest.Omitted
	}
	return keys, err
}

func (l localInspector) KeyStates(
	ctx context.Context, regions []string, key client.KeyName, at adminapi.KeyQuery,
) (KeyStates, error) {
	states, unreachable, err := l.Client.KeyStates(ctx, regions, key, at)
	return KeyStates{States: states, Unreachable: unreachable, Stale: freshness.StaleRegions(ctx)}, err
}

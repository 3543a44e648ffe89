package virtual

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// auditRecorder returns a function that passes the node's audit records to Options.OnAuditLines, or nil
// if that option is unset.
func (n *node) auditRecorder() func(audit.Call) {
	emit := n.region.backend.options.OnAuditLines
	if emit == nil {
		return nil
	}
	write := audit.Writer(audit.Config{
		Region: n.region.name,
		Node:   n.name,
		NewID:  uuid.NewString,
		Resolve: func(account, id string) (name string) {
			n.repl.View(func(v *keyengine.View) {
				if key, ok := v.KeyNamed(account, id); ok {
					name = key.String()
				}
			})
			return name
		},
	})
	return func(c audit.Call) { emit(write(&c)) }
}

// Explain reports whether a principal may perform an action on a key in the named Region, and why.
// If q specifies a log position or time, Explain evaluates the Region's state at that point.
func (be *Backend) Explain(
	_ context.Context, name string, q adminapi.Question,
) (out adminapi.ExplainResponse, err error) {
	s := be.region(name)
	if s == nil || s.leader() == nil {
		return out, fmt.Errorf("the Region %q does not exist or has no leader", name)
	}
	l := s.leader()
	state, now := l.store, l.core.Now()
	if q.Seq > 0 || q.AtMillis > 0 {
		state, err = s.replayUntil(adminapi.KeyQuery{Seq: q.Seq, AtMillis: q.AtMillis})
		if err != nil {
			return out, err
		}
		now = state.at
	}
	out.Region = name
	out.Seq = state.Seq()
	out.Time = adminapi.Time(now)
	out.Explanation, err = l.core.ExplainAccess(keyengine.NewView(state, s.place), now, region.AccessQuery{
		Principal: q.Principal, Action: q.Action, Key: q.Key, Context: q.Context, Tokens: q.Tokens, Policy: q.Policy,
	})
	return out, err
}

// Authorize has the named Region authorize a request without running it.
func (be *Backend) Authorize(ctx context.Context, name string, q adminapi.Question) (adminapi.ExplainResponse, error) {
	return be.Explain(ctx, name, q)
}

// replayUntil rebuilds the Region's state at a past log position or time by replaying its committed
// log.
func (s *simRegion) replayUntil(until adminapi.KeyQuery) (*store, error) {
	past := &store{
		domain:  region.Domain{Place: s.place},
		changed: func([][]byte, uint64, *eventlog.Record) {},
		pastCutoff: func(seq uint64, record *eventlog.Record) bool {
			return (until.Seq > 0 && seq > until.Seq) || (until.AtMillis > 0 && record.At > until.AtMillis)
		},
	}
	for _, e := range s.group.Committed() {
		if err := past.apply(e); errors.Is(err, errPastCutoff) {
			break
		} else if err != nil && !errors.Is(err, eventlog.ErrStale) {
			return nil, err
		}
	}
	return past, nil
}

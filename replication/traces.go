package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Limits on the trace contexts that are remembered for changed keys.
const (
	maxTraced = 1024
	tracedFor = time.Minute
)

// traces remembers which trace last changed each key, so that the resulting replication messages
// join that trace. It is best effort and affects only tracing, so it does not tell apart the keys of
// accounts that chose the same key ID.
type traces struct {
	mu   sync.Mutex
	keys map[string]traced // by key ID
}

type traced struct {
	parent string
	until  time.Time
}

// note remembers parent, a request's trace context, for the given KMS keys, so that their
// replication appears in the same trace. Keys that are not yet in the table are skipped while it is
// full.
func (t *traces) note(now time.Time, parent string, keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.keys == nil {
		t.keys = make(map[string]traced)
	}
	if len(t.keys) >= maxTraced {
		for key, old := range t.keys {
			if old.until.Before(now) {
				delete(t.keys, key)
			}
		}
	}
	for _, key := range keys {
		if _, known := t.keys[key]; known || len(t.keys) < maxTraced {
			t.keys[key] = traced{parent, now.Add(tracedFor)}
		}
	}
}

// lookup returns the context of the trace that recently changed key, or "".
func (t *traces) lookup(now time.Time, key string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.keys[key]; ok && now.Before(old.until) {
		return old.parent
	}
	return ""
}

// LinkTrace makes upcoming replication messages for the given keys part of the trace that parent, a
// W3C traceparent value, identifies.
func (r *Relay) LinkTrace(parent string, keyIDs ...string) {
	if r.config.Tracer != nil && parent != "" {
		r.traces.note(time.Now(), parent, keyIDs)
	}
}

// startSendSpan starts a span for sending m, if a traced request recently changed m's key.
func (s *session) startSendSpan(ctx context.Context, m *relay.Message) (context.Context, trace.Span) {
	if s.config.Tracer == nil || m.Ref.KeyID == "" {
		return ctx, trace.Span{}
	}
	ctx, span := s.config.Tracer.Continue(ctx, "tell Region", s.traces.lookup(time.Now(), m.Ref.KeyID))
	span.SetString("meridian.to", m.To)
	span.SetString("meridian.key", m.Ref.KeyID)
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		span.SetString("meridian.family_version", body.Record.Version.String())
	case *family.ReceiveStatus:
		span.SetString("meridian.family_version", body.Status.Applied.String())
	}
	return ctx, span
}

// startReceiveSpan starts a span for a peer's request, if the request carries a trace context.
func (s *session) startReceiveSpan(ctx context.Context, src string, kind Kind) (context.Context, trace.Span) {
	ctx, span := s.config.Tracer.Continue(ctx, "hear Region", trace.Incoming(ctx))
	span.SetString("meridian.from", src)
	if slices.Contains(Kinds, kind) {
		span.SetString("meridian.kind", string(kind))
	}
	return ctx, span
}

package region

import (
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/trace"
)

// startAppendSpan starts the log append span in a command's trace and tells the replicator which
// keys the command changes. It must run before Append, because replication messages can be sent
// before Append returns.
func (b *batch) startAppendSpan(pr *proposal, events []eventlog.Event) {
	if pr.traceCtx == nil {
		return
	}
	ctx, span := trace.Start(pr.traceCtx, "append to log")
	b.spans = append(b.spans, span)
	if b.p.linkTrace == nil {
		return
	}
	var keys []string
	for _, e := range events {
		if _, key, _, err := codec.Describe(e); err == nil && key.KeyID != "" {
			keys = append(keys, key.KeyID)
		}
	}
	b.p.linkTrace(trace.Parent(ctx), keys...)
}

// endAppendSpans ends the log append span of every traced command in the batch.
func (b *batch) endAppendSpans(seq uint64, err error) {
	for _, span := range b.spans {
		span.SetInt("meridian.seq", int64(seq))
		span.SetInt("meridian.term", int64(b.p.term))
		span.SetInt("meridian.commands", int64(len(b.record.Commands)))
		span.End(err)
	}
}

// traceLinker returns the replicator's hook for linking a trace to the keys it changes, or nil if
// there is none.
func (st *state) traceLinker() func(parent string, keyIDs ...string) {
	if st.relay == nil {
		return nil
	}
	return st.relay.LinkTrace
}

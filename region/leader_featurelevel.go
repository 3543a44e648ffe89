package region

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
)

// Feature gates for a node whose state is still that of an earlier release.
const (
	levelReadLeases      = keyengine.Level12 // a new leader waits for its predecessor's leases to expire
	levelShredding       = keyengine.Level12 // each key material has its own wrapping key
	levelSnapshotMarkers = keyengine.Level12 // a Raft snapshot can refer to the state on disk
)

// levelInterval is how often the leader checks whether the Region's feature level can be raised.
const levelInterval = time.Second

// Level returns the Region's feature level, which gates the event formats allowed in its log.
func (st *state) Level() uint32 { return st.view().Level() }

// Archived tells the leader that the log records up to last have been copied to the archive. Its
// next log record carries that position, which lets all nodes truncate their event logs. The call
// has no effect on a follower, or if that record does not commit, so the caller must check and retry.
func (w *writer) Archived(last eventlog.Link) { w.archived.Store(&last) }

// raiseLevel raises the Region's feature level to the highest one that every node supports. While a node is
// unreachable, that is keyengine.BaseLevel, because its version is unknown.
func (r *Region) raiseLevel(ctx context.Context) {
	current := r.Level()
	if r.SupportedLevel == nil || current >= keyengine.FeatureLevel {
		return
	}
	supported, err := r.SupportedLevel(ctx)
	supported = min(max(supported, keyengine.BaseLevel), keyengine.FeatureLevel)
	if supported <= current {
		r.Logger.Debug("feature level not raised", "level", current, "supported", supported, "err", err)
		return
	}
	p, err := r.activeProposer()
	if err != nil {
		return
	}
	if err := r.proposeInternal(ctx, p, keyengine.RaiseLevel{Level: supported}, nil); err != nil {
		r.Logger.Warn("failed to raise the feature level; will retry", "level", current, "to", supported, "err", err)
		return
	}
	r.Logger.Info("feature level raised: releases that do not support it can no longer run in this Region",
		"from", current, "to", supported)
}

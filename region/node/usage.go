package node

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	// usageFile is in the audit directory, so that a reset deletes both records of past requests.
	usageFile = "unreported-usage.json"
	// usageRetryInterval is the wait between attempts to report recovered uses.
	usageRetryInterval = 100 * time.Millisecond
)

// usageRecovery carries unreported key usage across a restart.
//
// A node reports a busy key's last use to the leader up to an hour late. Its final report fails if the
// whole Region stops at once, so it saves what is left in a file. A crash leaves no such file, but the
// audit log has the same data. The next start reports the uses from both. The leader keeps only a key's
// newest use, so reporting a use again is harmless.
type usageRecovery struct {
	auditDir string
	logger   *slog.Logger
	pending  []keyengine.Use // recovered, and not yet reported
}

// savedUse is an element of the array in usageFile.
type savedUse struct {
	Account   string `json:"account"`
	KeyID     string `json:"keyId"`
	Operation string `json:"operation"`
	At        int64  `json:"timeMillis"`
	RequestID string `json:"requestId"`
}

// openUsage must run before openRegion, so that its cleanup runs after the Region's final report.
func (n *Node) openUsage() error {
	n.usage = &usageRecovery{auditDir: n.config.Dir.Audit(), logger: n.config.Logger}
	n.addCleanup(func() {
		if n.region != nil {
			n.usage.save(n.region.UnreportedUsage())
		}
	})
	return nil
}

func (n *Node) recoverUsage() error {
	n.runUntilClose(func(ctx context.Context) { n.usage.run(ctx, n.region, n.auditor.log.Interrupted()) })
	return nil
}

// run recovers the uses, and retries reporting them until that succeeds or ctx is done. It reads the audit
// log to its end even if ctx is done, because the start after an orderly shutdown will not read it again.
func (u *usageRecovery) run(ctx context.Context, r *region.Region, crashed bool) {
	saved, err := u.load()
	if err != nil {
		u.logger.Warn("cannot read the saved key usage; recovering it from the audit log", "err", err)
	}
	var audited []keyengine.Use
	if crashed || err != nil {
		audited, err = auditedUses(u.auditDir)
		if err != nil {
			u.logger.Warn("cannot recover all key usage from the audit log", "err", err)
		}
	}
	u.pending = newestUses(slices.Concat(saved, audited))
	for len(u.pending) > 0 {
		select {
		case <-ctx.Done():
			return
		case <-time.After(usageRetryInterval):
		}
		u.pending = r.ReportUsage(ctx, u.pending)
	}
}

func (u *usageRecovery) load() ([]keyengine.Use, error) {
	text, err := os.ReadFile(filepath.Join(u.auditDir, usageFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var saved []savedUse
	if err := json.Unmarshal(text, &saved); err != nil {
		return nil, err
	}
	var uses []keyengine.Use
	for _, s := range saved {
		uses = append(uses, keyengine.Use(s))
	}
	return uses, nil
}

// save replaces usageFile with the pending and the buffered uses. run must have returned.
func (u *usageRecovery) save(buffered []keyengine.Use) {
	var saved []savedUse
	for _, use := range newestUses(slices.Concat(u.pending, buffered)) {
		saved = append(saved, savedUse(use))
	}
	path := filepath.Join(u.auditDir, usageFile)
	if len(saved) == 0 {
		_ = os.Remove(path) // if the file remains, its uses are only reported again
		return
	}
	if err := layout.WriteFile(path, saved, 0o600); err != nil {
		u.logger.Warn("cannot save the key usage that the leader did not receive", "keys", len(saved), "err", err)
	}
}

// auditedUses returns the last use of each key in the audit log in dir.
func auditedUses(dir string) ([]keyengine.Use, error) {
	var latest useSet
	reader := audit.NewReader(dir)
	defer reader.Close()
	err := reader.Read(func(record *audit.Record) error {
		e := &record.Event
		if e.ErrorCode != "" {
			return nil
		}
		for _, resource := range e.Resources {
			if key, err := arn.ParseKey(resource.ARN); err == nil {
				latest.add(keyengine.Use{
					Account:   key.Account,
					KeyID:     key.ID,
					Operation: e.Name,
					At:        e.Meridian.TimeMillis,
					RequestID: e.RequestID,
				})
			}
		}
		return nil
	})
	return latest.uses, err
}

// newestUses returns the newest valid use of each key.
func newestUses(uses []keyengine.Use) []keyengine.Use {
	var latest useSet
	for _, use := range uses {
		latest.add(use)
	}
	return latest.uses
}

// A useSet holds the newest use of each key, in the order of the keys' first uses.
type useSet struct {
	uses  []keyengine.Use
	index map[keyengine.Ref]int
}

// add ignores a use that the leader would reject, because the leader would reject its whole batch.
func (s *useSet) add(use keyengine.Use) {
	validKey := arn.ValidAccount(use.Account) && arn.ValidKeyID(use.KeyID)
	if !validKey || !keyengine.TracksUse(use.Operation) || uuid.Validate(use.RequestID) != nil {
		return
	}
	if s.index == nil {
		s.index = map[keyengine.Ref]int{}
	}
	i, known := s.index[use.Ref()]
	switch {
	case !known:
		s.index[use.Ref()] = len(s.uses)
		s.uses = append(s.uses, use)
	case use.At >= s.uses[i].At:
		s.uses[i] = use
	}
}

package playground

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// consoleCluster implements page.Cluster on the current simulation for the duration of one console
// request.
type consoleCluster struct {
	*virtual.Backend
	*Playground
}

var _ page.Cluster = consoleCluster{}

func (c consoleCluster) Events() (*page.History, error) {
	for {
		e, ok := c.merger.Next(timeline.WaitCauses)
		if !ok {
			return c.events, nil
		}
		c.events.Event(&e)
	}
}

// keySnapshot is the state of all keys in all Regions at one time. Silent lists the Regions without
// a leader.
type keySnapshot struct {
	States []adminapi.KeyState
	Silent []string
}

// keysAt returns the key states at the given Unix time in milliseconds, or the current states if
// atMillis is 0.
func (c consoleCluster) keysAt(atMillis int64) (h keySnapshot, err error) {
	if atMillis > 0 {
		if snapshot := c.snapshots.At(atMillis + tick.Milliseconds()); snapshot != nil {
			err = json.Unmarshal(snapshot, &h)
		}
		return h, err
	}
	h.States, h.Silent = c.AllKeyStates()
	return h, nil
}

func (c consoleCluster) Keys(_ context.Context, atMillis int64) (view.Keys, error) {
	h, err := c.keysAt(atMillis)
	return view.KeysOf(c.Regions(), h.Silent, h.States), err
}

func (c consoleCluster) Key(_ context.Context, _, id string, atMillis int64) ([]adminapi.KeyState, []string, error) {
	h, err := c.keysAt(atMillis)
	states := slices.DeleteFunc(h.States, func(s adminapi.KeyState) bool { return s.KeyID != id })
	if err == nil && len(states) == 0 {
		err = errors.New("key not found in any reachable Region")
	}
	return states, h.Silent, err
}

func (c consoleCluster) Progress() []string { return nil }

// Try signs and sends a KMS request entered in the console. The simulated node verifies the
// signature.
func (c consoleCluster) Try(ctx context.Context, t *page.Try) (*page.Exchange, error) {
	if t.AccessKey == "" {
		t.AccessKey, t.Secret = cmp.Or(t.Account, sigv4.DevelopmentAccessKeyID), sigv4.DevelopmentSecret
	}
	signer := &sigv4.Signer{AccessKeyID: t.AccessKey, Secret: t.Secret, Region: t.Region, Service: "kms"}
	r, err := c.Signed(ctx, signer, t.Call, t.Input, "User-Agent", "meridian-console")
	if err != nil {
		return nil, err
	}
	return page.Send(r, c.Send)
}

func (c consoleCluster) Records(_ context.Context, _ string, visit func(*audit.Record) error) error {
	for _, r := range c.auditRecords {
		if err := visit(r); err != nil {
			return err
		}
	}
	return nil
}

func (c consoleCluster) Offers() ([]lesson.Offer, error) { return c.offers, nil }

// OpenBackend resets the simulation and returns it as the backend for a new scenario run.
func (c consoleCluster) OpenBackend(s *scenario.Scenario) (world.Backend, error) {
	err := c.reset(s.Regions)
	return &pacedBackend{Backend: c.sim, playground: c.Playground}, err
}

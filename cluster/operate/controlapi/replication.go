package controlapi

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
	"github.com/meridian-kms/meridian/keyengine"
)

// Replication is the pending replication between each pair of Regions.
type Replication struct {
	Links       view.Lags `json:"links"`
	Unreachable []string  `json:"unreachable,omitempty"` // Regions that did not respond
	// Halted lists, by Region, the keys that an alarm has halted. They do not replicate, even if nothing is pending.
	Halted map[string][]keyengine.HaltedKey `json:"halted,omitempty"`
}

// KeyReplication is the pending replication of keys.
type KeyReplication struct {
	Keys        view.KeyLags `json:"keys"`                  // one entry per key and pair of Regions
	Paused      []string     `json:"paused,omitempty"`      // Regions whose replication is paused
	Unreachable []string     `json:"unreachable,omitempty"` // Regions that did not respond
}

// Sync selects the Regions whose replication to pause or resume.
type Sync struct {
	Region string `json:"region,omitempty"` // default all
}

// Converge selects the replication to wait for, and limits the wait.
type Converge struct {
	Timeout string `json:"timeout,omitempty"` // at most 10m; by default, until StallTimeout passes without progress
	Key     string `json:"key,omitempty"`     // wait only for this key ID, alias or ARN
	Account string `json:"account,omitempty"` // where to look up an alias before the default account
}

func getReplication(r request, _ none) (Replication, error) {
	c := r.cluster.Client()
	lags, unreachable := c.Lag(r.Context())
	faults, err := c.Faults()
	lags.MarkPartitions(faults)
	return Replication{Links: lags, Unreachable: unreachable, Halted: c.HaltedKeys(r.Context())}, err
}

// lookUpKey resolves a key ID, alias or ARN.
func lookUpKey(r request, name, account string) (client.KeyName, error) {
	if err := CheckKeyName(name); err != nil {
		return client.KeyName{}, err
	}
	return Inspect(r.cluster.Client()).FindKey(r.Context(), account, name, nil)
}

func getKeyReplication(r request, _ none) (KeyReplication, error) {
	c := r.cluster.Client()
	settings, err := c.ReplicationSettings()
	if err != nil {
		return KeyReplication{}, err
	}
	result := KeyReplication{Paused: settings.Paused}
	query := r.URL.Query()
	if query.Get("key") == "" {
		result.Keys, result.Unreachable, err = c.PendingKeyLags(r.Context())
		return result, err
	}
	key, err := lookUpKey(r, query.Get("key"), query.Get("account"))
	if err != nil {
		return KeyReplication{}, err
	}
	result.Keys, result.Unreachable, err = c.KeyLags(r.Context(), &key)
	return result, err
}

// setSync returns a handler that pauses or resumes replication.
func (s *Server) setSync(paused bool) func(request, Sync) (none, error) {
	mode := lifecycle.Repair
	if paused {
		mode = lifecycle.Exclusive
	}
	return owned(s, mode, func(r request, in Sync) (none, error) {
		r, err := s.withRegions(r, in.Region)
		if err != nil {
			return none{}, err
		}
		return none{}, r.cluster.PauseSync(r.Context(), in.Region, paused)
	})
}

// StallTimeout ends a wait for convergence that has no timeout of its own and makes no progress.
const StallTimeout = 30 * time.Second

func converge(r request, c Converge) (_ none, err error) {
	waiter := r.cluster.Client()
	timeout := MaxWait
	if c.Timeout == "" {
		waiter.StallTimeout = StallTimeout
	} else {
		timeout, err = parseDuration("timeout", c.Timeout, MaxWait)
	}
	if err != nil {
		return none{}, err
	}
	var key client.KeyName
	if c.Key != "" {
		key, err = lookUpKey(r, c.Key, c.Account)
		if err != nil {
			return none{}, err
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	if c.Key != "" {
		_, err = waiter.AwaitKeyConverged(ctx, key)
	} else {
		_, err = waiter.AwaitConverged(ctx)
	}
	if err == nil {
		noteRotations(r.Context(), r.cluster, key.ID)
	}
	return none{}, err
}

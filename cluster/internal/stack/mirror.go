package stack

import (
	"context"
	"log/slog"
	"slices"
	"sync"
)

// mirror copies the upstream's IAM into the identity file.
type mirror struct {
	iam     iamClient
	cluster Cluster
	log     *slog.Logger

	// mu is held from reading the upstream until the nodes have reloaded, so that an older copy
	// cannot overwrite a newer one.
	mu       sync.Mutex
	keys     map[string][]accessKey // by user ID, as last listed; nil after a failed sync
	secrets  map[string]string      // by access key ID; empty if the secret is unknown
	warnings []string               // logged by the last sync
}

func newMirror(iam iamClient, c Cluster, log *slog.Logger) *mirror {
	return &mirror{iam: iam, cluster: c, log: log, secrets: map[string]string{}}
}

// sync replaces the mirrored account with the upstream's current state. Listing access keys costs a
// request per user, so they are listed only for new users unless relistKeys is set. created is an
// access key that was just created, or zero.
func (m *mirror) sync(ctx context.Context, relistKeys bool, created accessKey) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if created.ID != "" {
		m.secrets[created.ID] = created.Secret
	}
	cached, keys := m.keys, map[string][]accessKey{}
	m.keys = nil
	details, err := m.iam.authorizationDetails(ctx)
	if err != nil {
		return err
	}
	for _, u := range details.Users {
		list, ok := cached[u.UserID]
		if !ok || relistKeys {
			_, name := splitARN(u.ARN)
			if list, err = m.iam.accessKeys(ctx, name); err != nil {
				return err
			}
		}
		keys[u.UserID] = list
	}
	m.keys = keys
	return m.cluster.EditIdentity(ctx, func(text []byte) ([]byte, error) {
		return replaceAccount(text, func(previous account) (account, error) {
			m.remember(previous)
			next, warnings, err := convert(details, keys, m.secrets)
			for _, w := range warnings {
				if !slices.Contains(m.warnings, w) {
					m.log.Warn("IAM mirror: " + w)
				}
			}
			m.warnings = warnings
			return next, err
		})
	})
}

// remember adds the access keys of the stored account to m.secrets, so that they survive a restart.
// IAM returns a secret only once.
func (m *mirror) remember(stored account) {
	for _, id := range stored.Revoked {
		if _, ok := m.secrets[id]; !ok {
			m.secrets[id] = ""
		}
	}
	for _, u := range stored.Users {
		for _, k := range u.Keys {
			m.secrets[k.ID] = k.Secret
		}
	}
}

package region

import (
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// maxManagerRequests limits this node's concurrent requests to one custom key store, so that a hung
// key manager cannot tie up more. It equals AWS's per-store request quota over 250 ms, AWS's
// timeout for such a request.
const maxManagerRequests = 450

// errManagerBusy throttles requests beyond maxManagerRequests.
var errManagerBusy = &kmsapi.Error{
	Code: kmsapi.ThrottlingException,
	Message: "You have exceeded the rate at which you may use the keys of this custom key store. " +
		"Reduce the frequency of your calls.",
}

// managerPool holds this node's key manager clients, one per custom key store, opened on first use.
type managerPool struct {
	mu   sync.Mutex
	open map[keyengine.StoreRef]*pooledManager
}

// pooledManager is a reference-counted key manager client.
type pooledManager struct {
	keymanager.Manager
	description keyengine.KeyManager
	credential  keyengine.NewMaterial
	users       int             // requests in flight
	dropped     bool            // removed from the pool; the last user closes it
	lastFailure keymanager.Kind // error from the last health check; empty if healthy
}

// matches reports whether the client was opened with the store's current settings and credential.
func (m *pooledManager) matches(s *keyengine.CustomStore) bool {
	return m.description == s.Manager && m.credential == s.Credential
}

// withManager calls f with a custom key store's key manager client. It returns f's error, or the
// error from acquiring the client.
func (st *state) withManager(ref keyengine.StoreRef, s *keyengine.CustomStore, f func(keymanager.Manager) error) error {
	m, err := st.acquireManager(ref, s)
	if err != nil {
		return err
	}
	defer st.managers.release(m)
	return f(m)
}

// acquireManager returns a custom key store's key manager client, opening it if needed. The caller
// must release the client.
func (st *state) acquireManager(ref keyengine.StoreRef, s *keyengine.CustomStore) (*pooledManager, error) {
	m, err := st.managers.acquire(ref, s, nil)
	if m != nil || err != nil {
		return m, err
	}
	login, err := st.credential(ref, s.Credential) // outside the pool lock, which applying a log record also takes
	if err != nil {
		return nil, err
	}
	opened, err := st.openManager(ref, s.Manager, login)
	if err != nil {
		return nil, err
	}
	return st.managers.acquire(ref, s, opened)
}

// acquire returns the pooled HSM or XKS client of a custom key store, which the caller must release. It
// fails with errManagerBusy if the client has too many requests in flight.
//
// Clients are opened outside the pool's lock, so acquiring can take two calls. The first passes nil for
// opened, and gets nil if no client matches the store's current settings s. The caller then opens a
// client and passes it as opened, and the pool takes ownership of it.
func (p *managerPool) acquire(
	ref keyengine.StoreRef, s *keyengine.CustomStore, opened keymanager.Manager,
) (*pooledManager, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.open[ref]
	switch {
	case m != nil && m.matches(s):
		if opened != nil { // lost a race to open the client
			go opened.Close()
		}
	case opened == nil:
		return nil, nil
	default:
		p.drop(ref)
		m = &pooledManager{Manager: opened, description: s.Manager, credential: s.Credential}
		if p.open == nil {
			p.open = map[keyengine.StoreRef]*pooledManager{}
		}
		p.open[ref] = m
	}
	if m.users >= maxManagerRequests {
		return nil, errManagerBusy
	}
	m.users++
	return m, nil
}

func (p *managerPool) release(m *pooledManager) {
	p.mu.Lock()
	m.users--
	last := m.dropped && m.users == 0
	p.mu.Unlock()
	if last {
		_ = m.Close()
	}
}

// drop removes a client from the pool and closes it once it is idle. The caller must hold p.mu.
func (p *managerPool) drop(ref keyengine.StoreRef) {
	m := p.open[ref]
	if m == nil {
		return
	}
	delete(p.open, ref)
	m.dropped = true
	if m.users == 0 {
		go m.Close()
	}
}

// pruneManagers closes the key manager clients of custom key stores that are no longer connected.
func (st *state) pruneManagers() {
	view := st.view()
	st.managers.mu.Lock()
	defer st.managers.mu.Unlock()
	for ref := range st.managers.open {
		s, ok := view.CustomStore(ref)
		inUse := ok && (s.Connection.State == keyengine.Connected || s.Connection.State == keyengine.Connecting)
		if !inUse {
			st.managers.drop(ref)
		}
	}
}

func (st *state) closeManagers() {
	st.managers.mu.Lock()
	defer st.managers.mu.Unlock()
	for ref := range st.managers.open {
		st.managers.drop(ref)
	}
}

// checkManagers health-checks this node's open key manager clients and logs changes in health. A
// failed check does not disconnect the custom key store.
func (st *state) checkManagers(ctx context.Context) {
	st.managers.mu.Lock()
	var refs []keyengine.StoreRef
	for ref := range st.managers.open {
		refs = append(refs, ref)
	}
	st.managers.mu.Unlock()
	var all sync.WaitGroup
	for _, ref := range refs {
		all.Go(func() { st.recoverPanic("check a key manager", func() { st.checkManager(ctx, ref) }) })
	}
	all.Wait()
}

// recoverPanic calls f and logs any panic, so that a bad response from an external key manager
// cannot crash the node.
func (st *state) recoverPanic(task string, f func()) {
	defer func() {
		if p := recover(); p != nil {
			st.Logger.Error("recovered from a panic in a custom key store task", "doing", task, panics.Details(p))
		}
	}()
	f()
}

// checkManager health-checks one connected store's key manager, and logs the result if it differs
// from the previous one.
func (st *state) checkManager(ctx context.Context, ref keyengine.StoreRef) {
	store, ok := st.view().CustomStore(ref)
	if !ok || store.Connection.State != keyengine.Connected {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, managerTimeout)
	defer cancel()
	start := time.Now()
	m, err := st.acquireManager(ref, store)
	if err != nil { // at the concurrency limit, or the credential changed
		return
	}
	defer st.managers.release(m)
	use := keymanager.Use{Operation: keymanager.HealthCheck, RequestID: ref.ID, Caller: systemPrincipal.ARN}
	err = m.Check(ctx, use)
	failure := keymanager.KindOf(err)
	st.managers.mu.Lock()
	previous := m.lastFailure
	m.lastFailure = failure
	st.managers.mu.Unlock()
	switch {
	case failure == previous:
	case err != nil:
		st.Logger.Warn("custom key store's key manager is unhealthy", "store", ref.ID, "err", err)
	default:
		st.Logger.Info("custom key store's key manager has recovered", "store", ref.ID, "took", time.Since(start))
	}
}

// StoresOf returns the IDs of the custom key stores that a cryptographic request uses.
func (r *Region) StoresOf(account string, in kmsapi.Input) []string {
	return r.view().StoresOf(account, in)
}

package node

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"time"

	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/throttle"
	"github.com/meridian-kms/meridian/region/layout"
)

// loadThrottle reads the cluster's request quotas. It returns nil, meaning unlimited, if the file
// is absent.
func loadThrottle(dir layout.Dir, region string) (throttle.Profile, error) {
	text, err := textfile.ReadFile(os.Open, dir.ThrottleFile(), throttle.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	p, err := throttle.Parse(text, region)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir.ThrottleFile(), err)
	}
	return p, nil
}

// reloadQuotas replaces the node's request quotas with those in the cluster directory.
func (rl *reloader) reloadQuotas() error {
	rl.lock()
	defer rl.unlock()
	p, err := loadThrottle(rl.config.Layout, rl.config.Region.Name)
	if err != nil {
		return err
	}
	var limiter *throttle.Limiter
	if p != nil {
		limiter = throttle.New(p, len(rl.currentRegion().Nodes), time.Now)
	}
	rl.limiter.Store(limiter)
	return nil
}

func (a *adminAPI) reloadThrottle(w http.ResponseWriter, _ *http.Request) {
	if err := a.reloader.reloadQuotas(); err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	writeJSON(w, struct{}{})
}

// beforeDispatch runs before each KMS request executes. It resolves the target of a DeleteAlias for
// the audit log while the alias still exists, tells the fair queue the caller's account, and
// applies request quotas.
func (n *Node) beforeDispatch(op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) *kmsapi.Error {
	if deletion, ok := in.(*kmsapi.DeleteAliasRequest); ok && !call.Forwarded {
		call.AliasTarget = n.auditor.resolveKeyARN(call.Caller.Account, *deletion.AliasName)
	}
	n.fairQueue.SetAccount(call.Caller.AccessKeyID, call.Caller.Account)
	return n.admit(op, call, in)
}

// admit charges a request to the caller's quota on one node of the Region: a write on the leader,
// and any other request on the node that received it. A write may be charged twice if the leader
// changes.
func (n *Node) admit(op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) *kmsapi.Error {
	limiter := n.reloader.limiter.Load()
	switch {
	case limiter == nil:
		return nil
	case op.Mutating() && n.log.Leadership().Leader:
		return limiter.Admit(call.Caller.Account, op, in)
	case op.Mutating() || call.Forwarded:
		return nil
	}
	var stores []string
	if op.Kind == kmsapi.DataPlane {
		stores = n.region.StoresOf(call.Caller.Account, in)
	}
	return limiter.AdmitShare(call.Caller.Account, op, in, stores...)
}

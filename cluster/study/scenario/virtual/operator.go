package virtual

import (
	"context"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
)

// FenceLost implements world.Backend. Every other Region that has a leader records that the given
// Region is permanently lost.
func (be *Backend) FenceLost(ctx context.Context, region string, force bool) error {
	lost := be.region(region)
	if lost == nil {
		return fmt.Errorf("unknown Region %q", region)
	}
	if err := lost.checkDown(force); err != nil {
		return err
	}
	for _, s := range be.regions {
		if l := s.leader(); s != lost && l != nil {
			if _, err := l.core.FenceLost(ctx, region, false); err != nil {
				return asRejection(err)
			}
		}
	}
	return nil
}

// ForcePromote makes a replica key the primary without the old primary's agreement. It implements
// world.Backend.
func (be *Backend) ForcePromote(ctx context.Context, account, key, region string, force bool) error {
	s := be.region(region)
	if s == nil || s.leader() == nil {
		return fmt.Errorf("the Region %q does not exist or has no leader", region)
	}
	ref := keyengine.Ref{Account: account, KeyID: key}
	if old := be.region(s.leader().family(ref).Record.Primary); old != nil && old != s {
		if err := old.checkDown(force); err != nil {
			return err
		}
	}
	_, err := s.leader().core.ForcePromote(ctx, ref)
	return asRejection(err)
}

// checkDown returns a *world.RejectedError if any of the Region's nodes is running, unless force is
// set.
func (s *simRegion) checkDown(force bool) error {
	for _, n := range s.nodes {
		if !force && !n.inactive() {
			return &world.RejectedError{
				Reason: fmt.Sprintf("node %s of %s is running, so the Region is not lost", n.name, s.name),
			}
		}
	}
	return nil
}

// asRejection converts a KMS API error from an operator command to a *world.RejectedError. Other
// errors are returned unchanged.
func asRejection(err error) error {
	var apiErr *kmsapi.Error
	if errors.As(err, &apiErr) {
		return &world.RejectedError{Reason: apiErr.Error()}
	}
	return err
}

// Proxy changes the settings of the external key store (XKS) proxy for host. It implements
// world.Backend.
func (be *Backend) Proxy(_ context.Context, host string, change func(*xksproxy.Settings) error) error {
	return be.proxies.Change(host, change)
}

// keyManager returns an XKS client that connects a custom key store to the in-memory proxies.
func (be *Backend) keyManager(store keymanager.Settings) keymanager.Manager {
	return xks.New(store, be.proxies.Options())
}

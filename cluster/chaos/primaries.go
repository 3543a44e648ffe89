package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// This file has the faults that send a KMS request for each multi-Region key.

var errNoOwnKey = errors.New("with --running, it changes only the multi-Region keys that the run has created, " +
	"and there are none: omit --running, so that the run gets a cluster of its own")

// ChangesKeys reports whether faults of the kind change each multi-Region key, which cannot be undone.
func (k Kind) ChangesKeys() bool { return k == Rotate || k == MovePrimary }

// ownsKey reports whether the run has created a key in a cluster that the user keeps. A rotation cannot be undone, so
// the faults leave all other keys alone.
func (r *run) ownsKey(key view.KeyRow) bool {
	holdsKey := func(s *slot) bool {
		current := s.currentKey()
		return current != nil && current.ID == key.Key
	}
	return slices.ContainsFunc(classes, func(c Class) bool { return slices.ContainsFunc(r.keys.shared[c], holdsKey) })
}

func (inj *injector) rotate(Fault, []string) error { return inj.atPrimaries(1, rotateKey) }

func rotateKey(ctx context.Context, primary *kms.Client, key string) error {
	_, err := primary.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &key})
	return err
}

func (inj *injector) movePrimary(_ Fault, regions []string) error {
	return inj.atPrimaries(1, func(ctx context.Context, primary *kms.Client, key string) error {
		in := &kms.UpdatePrimaryRegionInput{KeyId: &key, PrimaryRegion: &regions[0]}
		_, err := primary.UpdatePrimaryRegion(ctx, in)
		return err
	})
}

// A keyRequest sends one request about a key to its primary.
type keyRequest func(ctx context.Context, primary *kms.Client, key string) error

// atPrimaries sends a request to the primary of each multi-Region key, as the key's account. It skips the
// keys that reject the request, such as those pending deletion. The requests go directly to a node, so
// that fault rules do not affect them and the gateway does not list them as a client's.
func (inj *injector) atPrimaries(concurrency int, send keyRequest) error {
	b := &keyBatch{injector: inj, concurrency: concurrency, send: send}
	b.factory = newClientFactory(inj.c.File, inj.c.Program.Network, inj.rec)
	b.factory.wrap = inj.transport
	defer b.factory.http.CloseIdleConnections()
	return inj.bounded(func(ctx context.Context) error {
		held, silent := inj.c.Client().EveryKey(ctx, 0)
		keys := view.KeysOf(inj.c.File.Names(), silent, held.States).Rows
		keys = slices.DeleteFunc(keys, func(key view.KeyRow) bool { return !arn.IsMultiRegion(key.Key) })
		if inj.mayChange != nil {
			keys = slices.DeleteFunc(keys, func(key view.KeyRow) bool { return !inj.mayChange(key) })
			if len(keys) == 0 && len(silent) == 0 {
				return errNoOwnKey
			}
		}
		if inj.simulation != nil { // lose-region must not wait for an election
			return b.sendTo(ctx, "", keys)
		}
		err := b.sendToLeaders(ctx, keys, silent)
		if err == nil && !b.accepted.Load() {
			inj.result.NoTargetReason = "no multi-Region key accepted the request"
		}
		return err
	})
}

// A keyBatch holds the state of one call of atPrimaries.
type keyBatch struct {
	*injector
	factory     *clientFactory
	concurrency int
	send        keyRequest
	served      atomic.Bool // some request has succeeded or was rejected
	accepted    atomic.Bool // some request has succeeded
}

// sendToLeaders handles the Regions independently, because a schedule may rotate keys while it keeps one Region down.
// It fails only if no Region has served a request.
func (b *keyBatch) sendToLeaders(ctx context.Context, keys []view.KeyRow, silent []string) error {
	regions := b.c.File.Names()
	errs := make([]error, len(regions))
	var wg sync.WaitGroup
	for i, region := range regions {
		own := slices.DeleteFunc(slices.Clone(keys), func(key view.KeyRow) bool { return key.Primary != region })
		switch {
		case slices.Contains(silent, region):
			errs[i] = fmt.Errorf("%w: %s does not respond", operate.ErrUnknown, region)
		case len(own) > 0:
			wg.Go(func() { errs[i] = b.sendToLeader(ctx, region, own) })
		}
	}
	wg.Wait()

	err := cmp.Or(errs...)
	if err != nil && b.served.Load() {
		b.result.OverrunError = "some keys were skipped: " + err.Error()
		return nil
	}
	return err
}

func (b *keyBatch) sendToLeader(ctx context.Context, region string, keys []view.KeyRow) error {
	leader, err := b.leader(region)
	if err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUnknown, err)
	}
	return b.sendTo(ctx, leader, keys)
}

// sendTo sends the requests for keys to the named node, until one gets no response. If this machine has no such node,
// they go to its first node of each primary's Region.
func (b *keyBatch) sendTo(ctx context.Context, name string, keys []view.KeyRow) error {
	const firstNode = 1 // see clientFactory.address
	node, known := b.c.File.Node(name)
	requests, untilError := errgroup.WithContext(b.ctx)
	requests.SetLimit(b.concurrency)
	for _, key := range keys {
		options := b.factory.client(history.Client{Name: b.owner, Region: key.Primary}, firstNode).Options()
		options.Credentials = credentials.NewStaticCredentialsProvider(key.Account, "test", "")
		if known && !node.Remote {
			options.BaseEndpoint = aws.String("http://" + node.KMS)
		}
		requests.Go(func() error {
			if untilError.Err() != nil {
				return nil
			}
			call, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			err := b.send(call, kms.New(options), key.Key)
			if err != nil && !isClientError(err) {
				return fmt.Errorf("%w: key %s: %w", operate.ErrUnknown, key.Key, err)
			}
			b.served.Store(true)
			if err == nil {
				b.accepted.Store(true)
			}
			return nil
		})
	}
	return requests.Wait()
}

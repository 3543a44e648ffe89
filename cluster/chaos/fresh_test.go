package chaos_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestChangesCountAtOnce checks that revoking or restoring another account's access to a key takes
// effect immediately, at the gateway and on every node, while faults are injected. As a control, it
// also requires stale responses at the eventual consistency level.
//
// MERIDIAN_TEST_SIZE sets how many times each change is made and reverted.
func TestChangesCountAtOnce(t *testing.T) {
	sizetest.Slow(t)
	most := sizetest.Budget(t, 10)
	pause := max(200*time.Millisecond, 10*time.Second/time.Duration(most)) // spreads the changes across the run
	s := search{more: func(_ int, all *counters) bool {
		return slices.ContainsFunc(accessChanges, func(c accessChange) bool {
			return all.get(c.change) < most || all.get("stale responses after "+c.change) == 0
		})
	}}
	s.play = func(t *testing.T, a attempt, stats *counters) *violation {
		x := oneRegion(t, a.Seed)
		x.run.Clients = 4 // the access changes generate most of the load
		// Omit clock jumps: they expire the request deduplication cache, so a retried request could
		// execute twice.
		shape := chaos.Shape{Regions: x.cluster.Regions, Nodes: x.cluster.Nodes, Shared: true}
		x.run.Schedule = slices.DeleteFunc(chaos.GenerateSchedule(a.Seed, shape, x.run.For),
			func(f chaos.Fault) bool { return f.Kind == chaos.Clock })
		x.extraChecker = func(ctx context.Context, c *bubbletest.Cluster) clients.Verdict {
			v := clients.Verdict{Checker: "changes", Unit: "uses"}
			var mu sync.Mutex
			var wg sync.WaitGroup
			for _, l := range accessChanges {
				wg.Go(func() {
					d := newAccessProbe(t, c)
					changes, err := d.toggle(ctx, l, pause)
					stats.add(l.change, changes)
					stats.add("stale responses after "+l.change, d.stale)
					mu.Lock()
					defer mu.Unlock()
					v.Checked += d.fresh
					if err != nil {
						v.Violation = fmt.Sprintf("%s: %v", l.change, err)
					}
				})
			}
			wg.Wait()
			return v
		}
		return x.check(t, stats)
	}
	s.run(t)
}

// An accessChange is a pair of operations that revoke and restore another account's access to a
// key.
type accessChange struct {
	change       string
	key          kms.CreateKeyInput
	startsClosed bool // a new key is unusable until open is called
	close, open  func(*accessProbe) error
}

// probeAccount owns the probes' keys and aliases. Their writes are not recorded, so the recorded clients, which use
// the default account, must not see them in ListAliases.
const probeAccount = "333333333333"

// otherAccount is an AWS account whose access depends on the key's policy or grants.
const otherAccount = "222222222222"

func policy(actions string) *string {
	return new(fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::%s:root"}, "Action": "kms:*", "Resource": "*"},
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::%s:root"}, "Action": %q, "Resource": "*"}]}`,
		probeAccount, otherAccount, actions))
}

// sharedKeyInput creates a key whose policy lets otherAccount encrypt.
var sharedKeyInput = kms.CreateKeyInput{Policy: policy("kms:Encrypt")}

var accessChanges = []accessChange{
	{
		change: "DisableKey", key: sharedKeyInput,
		close: func(a *accessProbe) error { return second(a.DisableKey(a.ctx, &kms.DisableKeyInput{KeyId: &a.key})) },
		open:  func(a *accessProbe) error { return second(a.EnableKey(a.ctx, &kms.EnableKeyInput{KeyId: &a.key})) },
	},
	{
		change: "ScheduleKeyDeletion", key: sharedKeyInput,
		close: func(a *accessProbe) error {
			return second(a.ScheduleKeyDeletion(a.ctx, &kms.ScheduleKeyDeletionInput{KeyId: &a.key}))
		},
		open: func(a *accessProbe) error {
			if err := second(a.CancelKeyDeletion(a.ctx, &kms.CancelKeyDeletionInput{KeyId: &a.key})); err != nil {
				return err
			}
			return second(a.EnableKey(a.ctx, &kms.EnableKeyInput{KeyId: &a.key}))
		},
	},
	{
		change: "UpdateAlias", key: sharedKeyInput,
		close: func(a *accessProbe) error {
			other, err := a.CreateKey(a.ctx, &kms.CreateKeyInput{})
			if err != nil {
				return err
			}
			return a.point(other.KeyMetadata.KeyId)
		},
		open: func(a *accessProbe) error { return a.point(&a.key) },
	},
	{
		change: "PutKeyPolicy", key: sharedKeyInput,
		close: func(a *accessProbe) error { return a.put(policy("kms:DescribeKey")) },
		open:  func(a *accessProbe) error { return a.put(sharedKeyInput.Policy) },
	},
	{
		change: "RevokeGrant", startsClosed: true,
		close: func(a *accessProbe) error {
			return second(a.RevokeGrant(a.ctx, &kms.RevokeGrantInput{KeyId: &a.key, GrantId: a.grant}))
		},
		open: func(a *accessProbe) error {
			out, err := a.CreateGrant(a.ctx, &kms.CreateGrantInput{
				KeyId: &a.key, GranteePrincipal: new("arn:aws:iam::" + otherAccount + ":root"), Operations: []types.GrantOperation{types.GrantOperationEncrypt},
			})
			if err == nil {
				a.grant = out.GrantId
			}
			return err
		},
	},
	{
		change: "DeleteImportedKeyMaterial", key: kms.CreateKeyInput{Policy: sharedKeyInput.Policy, Origin: types.OriginTypeExternal}, startsClosed: true,
		close: func(a *accessProbe) error {
			return second(a.DeleteImportedKeyMaterial(a.ctx, &kms.DeleteImportedKeyMaterialInput{KeyId: &a.key}))
		},
		open: (*accessProbe).importMaterial,
	},
}

func second[T any](_ T, err error) error { return err }

// An accessProbe toggles access to one key and counts fresh and stale responses.
type accessProbe struct {
	*kms.Client // the key owner's client
	ctx         context.Context
	key, alias  string
	grant       *string
	material    *kms.ImportKeyMaterialInput
	users       []kmstest.User // one per endpoint at the default level, then at the eventual level

	mu           sync.Mutex
	fresh, stale int // stale counts only eventual-consistency reads
	wrong        error
}

func newAccessProbe(t *testing.T, c *bubbletest.Cluster) *accessProbe {
	region := c.File.Regions[0]
	d := &accessProbe{Client: c.KMS(region.Name).As(probeAccount, "test").Trying(testkit.ElectionAttempts).Client}
	at := []kmstest.User{c.KMS(region.Name).Trying(1)}
	for _, n := range region.Nodes {
		at = append(at, c.At(n.Name))
	}
	for _, level := range []string{"default", "eventual"} {
		for _, user := range at {
			d.users = append(d.users, user.With(func(o *kms.Options) {
				o.Credentials = credentials.NewStaticCredentialsProvider(otherAccount, "test", "")
				o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue("X-Meridian-Consistency", level))
			}))
		}
	}
	return d
}

// toggle revokes and restores access to a new key until ctx is done, probing all endpoints
// concurrently after each change.
func (a *accessProbe) toggle(ctx context.Context, c accessChange, pause time.Duration) (times int, err error) {
	a.ctx = context.WithoutCancel(ctx)
	created, err := a.CreateKey(a.ctx, &c.key)
	if err != nil {
		return 0, err
	}
	a.key, a.alias = *created.KeyMetadata.KeyId, "alias/"+c.change
	err = second(a.CreateAlias(a.ctx, &kms.CreateAliasInput{AliasName: &a.alias, TargetKeyId: &a.key}))
	if err == nil && c.startsClosed {
		err = c.open(a)
	}
	name := strings.Replace(*created.KeyMetadata.Arn, "key/"+a.key, a.alias, 1)
	for ; err == nil && ctx.Err() == nil; times++ {
		if err = c.close(a); err == nil {
			a.use(name, false)
			err = c.open(a)
		}
		if err == nil {
			a.use(name, true)
			err = a.wrong
		}
		time.Sleep(pause)
	}
	return times, err
}

func (a *accessProbe) use(name string, open bool) {
	var all sync.WaitGroup
	for i, user := range a.users {
		all.Go(func() {
			_, err := user.Encrypt(a.ctx, &kms.EncryptInput{KeyId: &name, Plaintext: []byte("x")})
			if code := kmstest.Code(err); err != nil && (code == "" || code == "KMSInternalException") {
				return // the node is unavailable, which is allowed
			}
			right := (err == nil) == open
			a.mu.Lock()
			defer a.mu.Unlock()
			switch {
			case i < len(a.users)/2 && right:
				a.fresh++
			case i < len(a.users)/2:
				a.wrong = fmt.Errorf("%s served a stale response after the change: %v", *user.Options().BaseEndpoint, err)
			case !right:
				a.stale++
			}
		})
	}
	all.Wait()
}

func (a *accessProbe) point(to *string) error {
	return second(a.UpdateAlias(a.ctx, &kms.UpdateAliasInput{AliasName: &a.alias, TargetKeyId: to}))
}

func (a *accessProbe) put(policy *string) error {
	return second(a.PutKeyPolicy(a.ctx, &kms.PutKeyPolicyInput{KeyId: &a.key, Policy: policy}))
}

func (a *accessProbe) importMaterial() error {
	if a.material == nil { // reuse the import parameters: RSA key generation is slow
		p, err := a.GetParametersForImport(a.ctx, &kms.GetParametersForImportInput{
			KeyId: &a.key, WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256, WrappingKeySpec: types.WrappingKeySpecRsa2048,
		})
		if err != nil {
			return err
		}
		public, err := x509.ParsePKIXPublicKey(p.PublicKey)
		if err != nil {
			return err
		}
		wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), make([]byte, 32), nil)
		if err != nil {
			return err
		}
		a.material = &kms.ImportKeyMaterialInput{
			KeyId: &a.key, ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped, ExpirationModel: types.ExpirationModelTypeKeyMaterialDoesNotExpire,
		}
	}
	return second(a.ImportKeyMaterial(a.ctx, a.material))
}

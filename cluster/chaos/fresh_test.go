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

	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestChangesCountAtOnce changes whether another account may use a key, and has it use the key at once: at the front door and at each node's
// own port, while nodes are killed, cut off and replaced. No node answers from the state before the change. At the level eventual nodes do,
// and the test finds them.
//
// MERIDIAN_FRESH_CHANGES is how often each change is made, and undone.
func TestChangesCountAtOnce(t *testing.T) {
	most := clustertest.Setting(t, "MERIDIAN_FRESH_CHANGES", 10)
	pause := max(200*time.Millisecond, 10*time.Second/time.Duration(most)) // a few changes spread over all faults of a run
	var all total
	var mu sync.Mutex
	made, stale := map[string]int{}, map[string]int{}
	seeds(t, func(int) bool {
		mu.Lock()
		defer mu.Unlock()
		return slices.ContainsFunc(locks, func(l lock) bool { return made[l.change] < most || stale[l.change] == 0 })
	}, func(t *testing.T, seed uint64) {
		x := oneRegion(t, seed)
		x.run.Clients = 4 // the locks make most of the load
		// A jump of the clock would end what a Region remembers of calls, and so let them happen twice.
		x.run.Schedule = slices.DeleteFunc(chaos.Draw(seed, chaos.Shape{Regions: x.cluster.Regions, Nodes: x.cluster.Nodes, Shared: true}, x.run.For),
			func(f chaos.Fault) bool { return f.Kind == chaos.Clock })
		x.beside = func(ctx context.Context, c *bubbletest.Cluster) clients.Verdict {
			v := clients.Verdict{Judge: "changes", Unit: "uses"}
			var turning sync.WaitGroup
			for _, l := range locks {
				turning.Go(func() {
					d := newDoor(t, c)
					changes, err := d.turn(ctx, l, pause)
					mu.Lock()
					defer mu.Unlock()
					made[l.change] += changes
					stale[l.change] += d.stale
					v.Checked += d.fresh
					if err != nil {
						v.Violation = fmt.Sprintf("%s: %v", l.change, err)
					}
				})
			}
			turning.Wait()
			return v
		}
		x.survives(t, &all)
	})
	t.Logf("%v; changes: %v; uses at the level eventual that an older state answered: %v", &all, made, stale)
}

// A lock is a change after which the guest cannot use a key, and the one that undoes it.
type lock struct {
	change      string
	key         kms.CreateKeyInput
	shut        bool // the key, once made, has to be opened first
	close, open func(*door) error
}

// guest is an account that may do with a key what the key's policy or a grant says.
const guest = "222222222222"

func policy(actions string) *string {
	return new(fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::000000000000:root"}, "Action": "kms:*", "Resource": "*"},
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::%s:root"}, "Action": %q, "Resource": "*"}]}`, guest, actions))
}

// forGuests is a key that the guest can use.
var forGuests = kms.CreateKeyInput{Policy: policy("kms:Encrypt")}

var locks = []lock{
	{
		change: "DisableKey", key: forGuests,
		close: func(d *door) error { return second(d.DisableKey(d.ctx, &kms.DisableKeyInput{KeyId: &d.key})) },
		open:  func(d *door) error { return second(d.EnableKey(d.ctx, &kms.EnableKeyInput{KeyId: &d.key})) },
	},
	{
		change: "ScheduleKeyDeletion", key: forGuests,
		close: func(d *door) error {
			return second(d.ScheduleKeyDeletion(d.ctx, &kms.ScheduleKeyDeletionInput{KeyId: &d.key}))
		},
		open: func(d *door) error {
			if err := second(d.CancelKeyDeletion(d.ctx, &kms.CancelKeyDeletionInput{KeyId: &d.key})); err != nil {
				return err
			}
			return second(d.EnableKey(d.ctx, &kms.EnableKeyInput{KeyId: &d.key}))
		},
	},
	{
		change: "UpdateAlias", key: forGuests,
		close: func(d *door) error {
			other, err := d.CreateKey(d.ctx, &kms.CreateKeyInput{})
			if err != nil {
				return err
			}
			return d.point(other.KeyMetadata.KeyId)
		},
		open: func(d *door) error { return d.point(&d.key) },
	},
	{
		change: "PutKeyPolicy", key: forGuests,
		close: func(d *door) error { return d.put(policy("kms:DescribeKey")) },
		open:  func(d *door) error { return d.put(forGuests.Policy) },
	},
	{
		change: "RevokeGrant", shut: true,
		close: func(d *door) error {
			return second(d.RevokeGrant(d.ctx, &kms.RevokeGrantInput{KeyId: &d.key, GrantId: d.grant}))
		},
		open: func(d *door) error {
			out, err := d.CreateGrant(d.ctx, &kms.CreateGrantInput{
				KeyId: &d.key, GranteePrincipal: new("arn:aws:iam::" + guest + ":root"), Operations: []types.GrantOperation{types.GrantOperationEncrypt},
			})
			if err == nil {
				d.grant = out.GrantId
			}
			return err
		},
	},
	{
		change: "DeleteImportedKeyMaterial", key: kms.CreateKeyInput{Policy: forGuests.Policy, Origin: types.OriginTypeExternal}, shut: true,
		close: func(d *door) error {
			return second(d.DeleteImportedKeyMaterial(d.ctx, &kms.DeleteImportedKeyMaterialInput{KeyId: &d.key}))
		},
		open: (*door).importMaterial,
	},
}

func second[T any](_ T, err error) error { return err }

// door is a key behind a lock, and what became of its uses.
type door struct {
	*kms.Client // of the owner
	ctx         context.Context
	key, alias  string
	grant       *string
	material    *kms.ImportKeyMaterialInput
	guests      []kmstest.User // at the front door and at each node, at the usual level and then at the level eventual

	mu           sync.Mutex
	fresh, stale int // stale: at the level eventual
	wrong        error
}

func newDoor(t *testing.T, c *bubbletest.Cluster) *door {
	region := c.File.Regions[0]
	d := &door{Client: c.KMS(region.Name).Patient().Client}
	at := []kmstest.User{c.KMS(region.Name).Trying(1)}
	for _, n := range region.Nodes {
		at = append(at, c.At(n.Name))
	}
	for _, level := range []string{"default", "eventual"} {
		for _, user := range at {
			d.guests = append(d.guests, user.With(func(o *kms.Options) {
				o.Credentials = credentials.NewStaticCredentialsProvider(guest, "test", "")
				o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue("X-Meridian-Consistency", level))
			}))
		}
	}
	return d
}

// turn closes and opens a lock until ctx ends, and has every node say at the same time what it knows then.
func (d *door) turn(ctx context.Context, l lock, pause time.Duration) (times int, err error) {
	d.ctx = context.WithoutCancel(ctx)
	made, err := d.CreateKey(d.ctx, &l.key)
	if err != nil {
		return 0, err
	}
	d.key, d.alias = *made.KeyMetadata.KeyId, "alias/"+l.change
	err = second(d.CreateAlias(d.ctx, &kms.CreateAliasInput{AliasName: &d.alias, TargetKeyId: &d.key}))
	if err == nil && l.shut {
		err = l.open(d)
	}
	name := strings.Replace(*made.KeyMetadata.Arn, "key/"+d.key, d.alias, 1)
	for ; err == nil && ctx.Err() == nil; times++ {
		if err = l.close(d); err == nil {
			d.use(name, false)
			err = l.open(d)
		}
		if err == nil {
			d.use(name, true)
			err = d.wrong
		}
		time.Sleep(pause)
	}
	return times, err
}

func (d *door) use(name string, open bool) {
	var all sync.WaitGroup
	for i, user := range d.guests {
		all.Go(func() {
			_, err := user.Encrypt(d.ctx, &kms.EncryptInput{KeyId: &name, Plaintext: []byte("x")})
			if code := kmstest.Code(err); err != nil && (code == "" || code == "KMSInternalException") {
				return // that is no answer
			}
			right := (err == nil) == open
			d.mu.Lock()
			defer d.mu.Unlock()
			switch {
			case i < len(d.guests)/2 && right:
				d.fresh++
			case i < len(d.guests)/2:
				d.wrong = fmt.Errorf("%s answers as if the change were yet to come: %v", *user.Options().BaseEndpoint, err)
			case !right:
				d.stale++
			}
		})
	}
	all.Wait()
}

func (d *door) point(to *string) error {
	return second(d.UpdateAlias(d.ctx, &kms.UpdateAliasInput{AliasName: &d.alias, TargetKeyId: to}))
}

func (d *door) put(policy *string) error {
	return second(d.PutKeyPolicy(d.ctx, &kms.PutKeyPolicyInput{KeyId: &d.key, Policy: policy}))
}

func (d *door) importMaterial() error {
	if d.material == nil { // the same serves every time: to make an RSA key takes long
		p, err := d.GetParametersForImport(d.ctx, &kms.GetParametersForImportInput{
			KeyId: &d.key, WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256, WrappingKeySpec: types.WrappingKeySpecRsa2048,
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
		d.material = &kms.ImportKeyMaterialInput{
			KeyId: &d.key, ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped, ExpirationModel: types.ExpirationModelTypeKeyMaterialDoesNotExpire,
		}
	}
	return second(d.ImportKeyMaterial(d.ctx, d.material))
}

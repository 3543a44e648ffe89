package inprocess_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

const (
	otherID = "mrk-0000abcd12ab34cd56ef1234567890ab"
	slowLag = "name: slow\nclasses: {appearance: 24h, creation: 24h, status: 24h, properties: 24h}"
)

// seedRunning applies a seed file as `meridian up --seed-file` does.
func seedRunning(t *testing.T, c *bubbletest.Cluster, text string) error {
	var flags clusterflags.Flags
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Register(set)
	if err := errors.Join(set.Parse([]string{"--seed-file", writeFile(t, text)}), flags.Load()); err != nil {
		return err
	}
	release, err := flags.HoldClients(c.Cluster.Cluster)
	if err != nil {
		return err
	}
	defer release()
	return flags.Finish(t.Context(), c.Cluster.Cluster)
}

func TestSeedingHoldsOnlyRequestsThatCouldSeeIt(t *testing.T) {
	const existing = "{keyId: " + otherID + ", region: us-east-1, aliases: [alias/old]}"
	const added = "{keyId: " + seededID + ", region: us-east-1, aliases: [alias/new], replicas: [{region: eu-west-1}]}"
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, twoRegions+",ap-southeast-2")
		ctx := t.Context()
		kmstest.OK(t, seedRunning(t, c, "keys: ["+existing+"]"))
		unrelated := c.KMS("us-east-1").Make(false)
		blob := c.KMS("us-east-1").Seal(unrelated, "text")
		kmstest.OK(t, c.PauseSync(ctx, "", true))
		seeded := make(chan error)
		go func() { seeded <- seedRunning(t, c, "keys: ["+existing+", "+added+"]") }()
		time.Sleep(2 * time.Second)

		expect := func(held bool, what string, request func(context.Context) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
			defer cancel()
			err := request(ctx)
			if waited := ctx.Err() != nil; waited != held || (!held && err != nil) {
				t.Errorf("%s: held %t, want %t: %v", what, waited, held, err)
			}
		}
		describe := func(u kmstest.User, key string) func(context.Context) error {
			return func(ctx context.Context) error { return second(u.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &key})) }
		}
		listKeys := func(u kmstest.User) func(context.Context) error {
			return func(ctx context.Context) error { return second(u.ListKeys(ctx, nil)) }
		}
		get := func(path string) func(context.Context) error {
			return func(ctx context.Context) error {
				r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.File.Addr(c.File.Port)+"/_meridian"+path, nil)
				resp, err := c.HTTP.Do(r)
				if err != nil {
					return err
				}
				if resp.StatusCode != http.StatusOK {
					err = errors.New(resp.Status)
				}
				return errors.Join(err, resp.Body.Close())
			}
		}
		for port, in := range map[string]func(region string) kmstest.User{
			"gateway": c.KMS,
			"node":    func(region string) kmstest.User { return c.At(region + "/1") },
		} {
			us := in("us-east-1")
			expect(true, port+", the new key", describe(us, seededID))
			expect(true, port+", its ARN", describe(us, "arn:aws:kms:us-east-1:000000000000:key/"+seededID))
			expect(true, port+", its replica", describe(in("eu-west-1"), seededID))
			expect(true, port+", ListKeys", listKeys(us))
			expect(true, port+", taking its alias", func(ctx context.Context) error {
				return second(us.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: new("alias/new"), TargetKeyId: &unrelated}))
			})
			expect(false, port+", another Region", listKeys(in("ap-southeast-2")))
			expect(false, port+", another key", describe(us, unrelated))
			expect(false, port+", a key that the file leaves as it is", describe(us, "alias/old"))
			expect(false, port+", Decrypt", func(ctx context.Context) error {
				return second(us.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob}))
			})
			expect(false, port+", CreateKey", func(ctx context.Context) error { return second(us.CreateKey(ctx, nil)) })
		}
		expect(false, "another account", listKeys(c.KMS("us-east-1").As("111122223333", "test")))
		expect(false, "readiness", get("/ready"))
		expect(false, "the control API's events", get("/v1/events"))
		expect(true, "the control API's keys", get("/v1/keys"))

		if s, err := c.Client().Status(ctx); err != nil || !strings.Contains(s.Text(), "seeding") {
			t.Errorf("status does not show the hold: %v\n%s", err, s.Text())
		}

		time.AfterFunc(time.Second, func() { kmstest.OK(t, c.PauseSync(ctx, "", false)) })
		if key, err := c.KMS("eu-west-1").Trying(1).Describe(seededID); err != nil || !key.Enabled {
			t.Errorf("a held request got %+v, %v, want the finished replica", key, err)
		}
		kmstest.OK(t, <-seeded)
	})
}

func second[T any](_ T, err error) error { return err }

// replicate starts to replicate a key from us-east-1 to eu-west-1, and returns a check whether it has arrived.
func replicate(t *testing.T, c *bubbletest.Cluster, key string) (arrived func() bool) {
	kmstest.OK(t, second(c.KMS("us-east-1").ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: new("eu-west-1")})))
	return func() bool {
		time.Sleep(time.Second)
		return second(c.KMS("eu-west-1").Describe(key)) == nil
	}
}

func TestSeedingLiftsLagOnlyForItsKeys(t *testing.T) {
	const existing = "{keyId: " + otherID + ", region: us-east-1, replicas: [{region: eu-west-1}]}"
	const added = "{keyId: " + seededID + ", region: us-east-1, replicas: [{region: eu-west-1}]}"
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, twoRegions, "--lag", writeFile(t, slowLag))
		ctx, us := t.Context(), c.KMS("us-east-1")
		kmstest.OK(t, seedRunning(t, c, "keys: ["+existing+"]"))
		converged := func(key string) bool {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return second(c.Client().AwaitKeyConverged(ctx, client.KeyName{ID: key})) == nil
		}
		if !converged(otherID) {
			t.Error("seeding left updates to the lag profile")
		}
		kmstest.OK(t, second(us.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: new(otherID)})))
		arrived := replicate(t, c, us.Make(true))

		start := time.Now()
		kmstest.OK(t, seedRunning(t, c, "keys: ["+existing+", "+added+"]"))
		if took := time.Since(start); took > 2*time.Second || !converged(seededID) {
			t.Errorf("the new key has not converged, or only after %v", took)
		}
		if arrived() {
			t.Error("seeding delivered another key's replica")
		}
		if converged(otherID) {
			t.Error("seeding delivered the update of a key that it left as it was")
		}
	})
}

func TestLagResumesAfterKilledSeeding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, twoRegions, "--lag", writeFile(t, slowLag))
		node, err := adminapi.Connect(c.Program.Network, c.Dir, "us-east-1/1")
		kmstest.OK(t, err)
		for wait, want := range map[time.Duration]bool{0: true, 10 * time.Second: false} {
			key := c.KMS("us-east-1").Make(true)
			kmstest.OK(t, node.ExemptFromLag(t.Context(), keyengine.Ref{Account: "000000000000", KeyID: key}, 10*time.Second))
			time.Sleep(wait)
			if arrived := replicate(t, c, key); arrived() != want {
				t.Errorf("%v after an exemption of 10s, the replica arrives at once: %t", wait, !want)
			}
		}
	})
}

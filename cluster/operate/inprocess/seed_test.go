package inprocess_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const (
	seededID   = "mrk-1234abcd12ab34cd56ef1234567890ab"
	seededKey  = "keys: [{keyId: " + seededID + "}]"
	replicated = "keys: [{keyId: " + seededID + ", replicas: [{region: eu-west-1}]}]"
	twoRegions = "--regions=us-east-1,eu-west-1"
)

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file.yaml")
	kmstest.OK(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// A lag profile does not delay seeding, and applies to the first request after it.
func TestSeedingIgnoresLag(t *testing.T) {
	sizetest.Slow(t)
	slow := writeFile(t, "name: slow\nclasses: {appearance: 24h, creation: 24h, status: 24h}")
	for _, flags := range [][]string{{"--lag=aws-like", "--fixed-clock=2026-01-31"}, {"--lag", slow}} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			c := bubbletest.Serve(t, bubbletest.Options{}, append(flags, twoRegions, "--seed-file", writeFile(t, replicated))...)
			check := func(when string) {
				us, eu := c.KMS("us-east-1"), c.KMS("eu-west-1")
				if key, err := eu.Describe(seededID); err != nil || !key.Enabled || time.Since(start) > 4*time.Second {
					t.Errorf("%v, %v after the %s: the seeded replica is %+v, %v", flags, time.Since(start), when, key, err)
				}
				later := us.Make(true)
				_, err := us.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &later, ReplicaRegion: new("eu-west-1")})
				kmstest.OK(t, err)
				time.Sleep(time.Minute)
				if key, err := eu.Describe(later); err == nil && key.Enabled {
					t.Errorf("%v: after the %s, the profile does not delay a replica", flags, when)
				}
			}
			check("start")
			start = time.Now()
			kmstest.OK(t, c.Reset(t.Context(), c.File.Fixed))
			check("reset")
		})
	}
}

// A stored partition keeps a replica from its existing key, but does not keep the server from starting.
func TestPartitionDoesNotHangSeeding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := bubbletest.Options{DataDir: nodetest.TempDir(t)}
		c := bubbletest.Serve(t, o, twoRegions, "--seed-file", writeFile(t, seededKey))
		kmstest.OK(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: "us-east-1", B: "eu-west-1"}))
		kmstest.OK(t, c.Close())

		c = bubbletest.Serve(t, o, "--seed-file", writeFile(t, replicated))
		if _, err := c.KMS("eu-west-1").Describe(seededID); err == nil {
			t.Error("the replica crossed the partition")
		}
	})
}

// A client of a node's own port sees the end of seeding, however long seeding takes.
func TestNodePortWaitsForSeeding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, twoRegions)
		ctx, direct := t.Context(), c.At("eu-west-1/1")
		var flags clusterflags.Flags
		set := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.Register(set)
		file := writeFile(t, "keys: [{keyId: "+seededID+", region: us-east-1, replicas: [{region: eu-west-1}]}]")
		kmstest.OK(t, set.Parse([]string{"--seed-file", file}))
		kmstest.OK(t, flags.Load())

		kmstest.OK(t, c.PauseSync(ctx, "", true))
		seeded := make(chan error)
		go func() { seeded <- flags.Finish(ctx, c.Cluster.Cluster) }()
		time.AfterFunc(15*time.Second, func() { kmstest.OK(t, c.PauseSync(ctx, "", false)) }) // outlasts one lease
		time.Sleep(time.Second)
		if key, err := direct.Describe(seededID); err != nil || !key.Enabled {
			t.Errorf("a request during seeding got %+v, %v, want the finished replica", key, err)
		}
		kmstest.OK(t, <-seeded)

		node, err := adminapi.Connect(c.Program.Network, c.Dir, "eu-west-1/1")
		kmstest.OK(t, err)
		for _, lease := range []time.Duration{0, 5 * time.Second} { // released, and left by a killed seeder
			if lease > 0 {
				kmstest.OK(t, node.HoldClients(ctx, nil, lease))
			}
			start := time.Now()
			direct.Keys()
			if waited := time.Since(start).Truncate(time.Second); waited != lease {
				t.Errorf("a request waited %v for a lease of %v", waited, lease)
			}
		}
		kmstest.OK(t, node.HoldClients(ctx, nil, time.Minute))
		if _, err := direct.ListKeys(ctx, nil); err == nil || !strings.Contains(err.Error(), "seed file") {
			t.Errorf("a request that waited too long got %v", err)
		}
	})
}

// Another process closes the gate with a lock, as `meridian up` does.
func TestLockHoldsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions=us-east-1")
		get := func(path string) int {
			resp, err := c.HTTP.Get("http://" + c.File.Addr(c.File.Port) + "/_meridian" + path)
			kmstest.OK(t, err)
			resp.Body.Close()
			return resp.StatusCode
		}
		unlock, err := gate.Lock(c.Dir)
		kmstest.OK(t, err)
		if ready, status := get("/ready"), get("/v1/status"); ready != http.StatusServiceUnavailable || status != http.StatusOK {
			t.Errorf("/ready has the status %d and /status %d, want 503 and 200", ready, status)
		}
		us := c.KMS("us-east-1").Trying(1)
		if _, err := us.ListKeys(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "seed file") {
			t.Errorf("a request that waited too long got %v", err)
		}
		for name, request := range map[string]func(){"KMS": func() { us.Keys() }, "control API": func() { get("/v1/keys") }} {
			start := time.Now()
			time.AfterFunc(5*time.Second, unlock)
			request()
			if waited := time.Since(start); waited < 5*time.Second || waited > 6*time.Second {
				t.Errorf("the %s request waited %v for a lock of 5s", name, waited)
			}
			unlock, err = gate.Lock(c.Dir)
			kmstest.OK(t, err)
			get("/")
		}
		unlock()
	})
}

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// previousBinary returns the path of an earlier release's binary from MERIDIAN_BEFORE, or "".
func previousBinary() string { return os.Getenv("MERIDIAN_BEFORE") }

func needPreviousBinary(t *testing.T) {
	t.Helper()
	if previousBinary() == "" {
		t.Skip("needs the last release, which `make upgrade` builds from the Git history; a shallow clone lacks it")
	}
}

// TestCommandsAgainstLastRelease runs today's commands over --endpoint against the server of an earlier release,
// such as a pinned container.
func TestCommandsAgainstLastRelease(t *testing.T) {
	skipIfShort(t)
	needPreviousBinary(t)
	c := newCluster(t, 2, 1)
	c.binary = previousBinary()
	c.up([]string{east, west}, 1, "--allow-stale-reads")
	key := c.client(east).Make(true)
	c.client(east).Replicate(key, c.client(west))

	lines := []string{
		"lag --wait-converged", "status", "env", "console", "keys", "describe " + key, "events", "events --brief",
		"calls", "rule list", "clock", "clock advance 1h", "lag", "lag show",
	}
	for _, preset := range lagprofile.Presets() {
		lines = append(lines, "lag set "+preset)
	}
	for _, line := range append(lines, "heal --all") {
		c.step(t, overHTTP+line)
	}

	quotaFile := filepath.Join(t.TempDir(), "quotas.yaml")
	ok(t, os.WriteFile(quotaFile, []byte("rates: {ListKeys: 0}"), 0o600))
	for name, tt := range faultCases(quotaFile) {
		if passed := t.Run(name, func(t *testing.T) { tt.run(t, c) }); !passed {
			return // the fault may still be active
		}
	}
}

// TestUpgrade does a rolling upgrade from an earlier release under load, one Region at a time. No
// request may fail, and keys must replicate in both directions between old and new Regions. If the
// access key "test" worked before the upgrade with an identity file that does not mention it, it
// must still work afterwards.
func TestUpgrade(t *testing.T) {
	skipIfShort(t)
	needPreviousBinary(t)
	c := newCluster(t, 2, nodes)
	c.binary = previousBinary()
	file := filepath.Join(t.TempDir(), "identity.yaml")
	ok(t, os.WriteFile(file, fmt.Appendf(nil, "accounts: [{id: \"000000000000\", root: {accessKeys: [{id: %s, secret: %s}]}}]\n", namedKey, namedSecret), 0o600))
	c.up([]string{east, west}, nodes, "--identity", file)
	if _, err := c.client(east).ListKeys(t.Context(), &kms.ListKeysInput{}); err != nil {
		t.Logf("the key test did not work before: %v", err)
		c.useNamedKey = true
	}
	next := *c
	next.binary = program
	u := &upgrade{c, &next}
	u.checkSeeding(t)
	load, all := u.load(), testkit.Write(c.defaultClient(east).As(namedKey, namedSecret), 1)
	for _, region := range []string{east, west} {
		u.next.do(t, "restart", region, "--rolling")
		u.checkReplication(east, west)
		u.checkReplication(west, east)
	}
	load()
	all.Check()
	u.next.verify(t)
	u.next.do(t, "down")
	u.next.do(t, "up", "--detach")
	u.defaultClient(east).Make(false)
}

// TestReplicasKeepUp creates and replicates MERIDIAN_TEST_SIZE multi-Region keys at full speed. It
// logs the replication lag after the last request and the cost per key, for the earlier release (if
// MERIDIAN_BEFORE is set) and the current binary.
func TestReplicasKeepUp(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "")
	keys := sizetest.Budget(t, 10_000)
	for _, binary := range []string{previousBinary(), program} {
		if binary != "" {
			t.Run(filepath.Base(binary), func(t *testing.T) { startPair(t, binary).measureReplicaLag(t, keys) }) // a subtest, so each cluster stops before the next is measured
		}
	}
}

// measureReplicaLag creates and replicates keys, logs the lag and cost, and returns the CPU seconds
// per key.
func (c *cluster) measureReplicaLag(t *testing.T, keys int) float64 {
	const callers = 16
	cpu, messages := c.usage(t)
	began := time.Now()
	created := make(chan string, keys)
	var calls sync.WaitGroup
	for n := range callers {
		calls.Go(func() {
			client := c.retryingClient(east)
			for i := n; i < keys; i += callers {
				key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
				if err == nil {
					_, err = client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: key.KeyMetadata.KeyId, ReplicaRegion: aws.String(west)})
				}
				if err != nil {
					t.Errorf("make key %d: %v", i, err)
					return
				}
				created <- *key.KeyMetadata.KeyId
			}
		})
	}
	var requested time.Time // written before the channel is closed
	go func() {
		calls.Wait()
		requested = time.Now()
		close(created)
	}()
	usable := 0
	for client := c.retryingClient(west); ; usable++ {
		key, more := <-created
		if !more {
			break
		}
		client.Await(key, types.KeyStateEnabled)
	}
	behind := time.Since(requested)
	cpuAfter, messagesAfter := c.usage(t)
	t.Logf("%s: %d keys in %v; the last replica was usable %v after the last call; a key cost %.1f messages between Regions and %.2f ms of processor time",
		c.binary, usable, requested.Sub(began).Round(time.Millisecond), behind.Round(time.Millisecond),
		(messagesAfter-messages)/float64(usable), 1000*(cpuAfter-cpu)/float64(usable))
	return (cpuAfter - cpu) / float64(usable)
}

// usage returns the CPU seconds used and cross-Region messages sent, summed over all nodes.
func (c *cluster) usage(t *testing.T) (cpu, messages float64) {
	t.Helper()
	for _, region := range []string{east, west} {
		for n := 1; n <= nodes; n++ {
			resp, err := http.Get("http://" + c.node(region, n) + "/metrics")
			ok(t, err)
			text, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			ok(t, err)
			for name, sum := range map[string]*float64{"process_cpu_seconds_total": &cpu, "meridian_replication_requests_sent_total": &messages} {
				found := regexp.MustCompile(`(?m)^` + name + `(?:\{.*\})? (\S+)$`).FindSubmatch(text)
				if found == nil {
					t.Fatalf("%s does not export metric %s", layout.NodeName(region, n), name)
				}
				v, err := strconv.ParseFloat(string(found[1]), 64)
				ok(t, err)
				*sum += v
			}
		}
	}
	return cpu, messages
}

// checkSeeding applies a seed file with the current binary while the earlier release serves under a lag profile.
func (u *upgrade) checkSeeding(t *testing.T) {
	const key = "mrk-00000000000000000000000000000001"
	file := filepath.Join(t.TempDir(), "seed.yaml")
	text := fmt.Sprintf("keys: [{region: %s, keyId: %s, replicas: [{region: %s}]}]", east, key, west)
	ok(t, os.WriteFile(file, []byte(text), 0o600))
	u.next.do(t, "lag", "set", "--link", east+","+west, "--latency", "1h")
	u.next.do(t, "up", "--detach", "--seed-file", file)
	inEast := u.defaultClient(east).As(namedKey, namedSecret)
	inWest := u.defaultClient(west).As(namedKey, namedSecret)
	if replica, err := inWest.Describe(key); err != nil || !replica.Enabled {
		t.Errorf("the seeded replica is %+v: %v", replica, err)
	}
	later := inEast.Make(true)
	_, err := inEast.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &later, ReplicaRegion: new(west)})
	ok(t, err)
	_, _ = u.next.run("lag", "--wait-converged", "--timeout", "1s") // times out, unless the replica is undelayed
	if _, err := inWest.Describe(later); err == nil {
		t.Error("seeding did not restore the lag profile")
	}
	u.next.do(t, "lag", "set", "instant")
}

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

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/layout"
)

// before returns the path of an earlier version's program, which MERIDIAN_BEFORE names; "": there is none.
func before() string { return os.Getenv("MERIDIAN_BEFORE") }

// TestUpgrade upgrades a cluster under load from an earlier version, one Region after the other. No call may fail, and keys go both
// ways between a Region of the one version and a Region of the other. The identity file names access keys and leaves open whether the
// key test works: whoever could use it before can use it afterwards.
func TestUpgrade(t *testing.T) {
	if before() == "" {
		t.Skip("MERIDIAN_BEFORE names no program of an earlier version")
	}
	c := place(t, 2, nodes)
	c.by = before()
	file := filepath.Join(t.TempDir(), "identity.yaml")
	ok(t, os.WriteFile(file, fmt.Appendf(nil, "accounts: [{id: \"000000000000\", root: {accessKeys: [{id: %s, secret: %s}]}}]\n", namedKey, namedSecret), 0o600))
	c.up([]string{east, west}, nodes, "--identity", file)
	if _, err := c.client(east).ListKeys(t.Context(), &kms.ListKeysInput{}); err != nil {
		t.Logf("the key test did not work before: %v", err)
		c.named = true
	}
	next := *c
	next.by = program
	u := &upgrade{c, &next}
	load, all := u.load(), kmstest.Write(c.usual(east).As(namedKey, namedSecret), 1)
	for _, region := range []string{east, west} {
		u.next.do(t, "restart", region, "--rolling")
		u.bothWays(east, west)
		u.bothWays(west, east)
	}
	load()
	all.Check()
	u.next.verify(t)
	u.next.do(t, "down")
	u.next.do(t, "up", "--detach")
	u.usual(east).Make(false)
}

// TestReplicasKeepUp makes MERIDIAN_REPLICAS multi-Region keys with a replica each, as fast as it can. It prints how long after the
// last call the last replica was usable, and what a key cost; first for the earlier version, if there is one.
func TestReplicasKeepUp(t *testing.T) {
	keys := int(setting(t, "MERIDIAN_REPLICAS", 0))
	if keys == 0 {
		t.Skip("MERIDIAN_REPLICAS does not say how many")
	}
	for _, by := range []string{before(), program} {
		if by != "" {
			t.Run(filepath.Base(by), func(t *testing.T) { startPair(t, by).keepUp(t, keys) }) // one cluster ends before the next is measured
		}
	}
}

func (c *cluster) keepUp(t *testing.T, keys int) {
	const callers = 16
	cpu, messages := c.spent(t)
	began := time.Now()
	made := make(chan string, keys)
	var calls sync.WaitGroup
	for n := range callers {
		calls.Go(func() {
			client := c.patient(east)
			for i := n; i < keys; i += callers {
				key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
				if err == nil {
					_, err = client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: key.KeyMetadata.KeyId, ReplicaRegion: aws.String(west)})
				}
				if err != nil {
					t.Errorf("make key %d: %v", i, err)
					return
				}
				made <- *key.KeyMetadata.KeyId
			}
		})
	}
	var asked time.Time // set before made is closed
	go func() {
		calls.Wait()
		asked = time.Now()
		close(made)
	}()
	usable := 0
	for client := c.patient(west); ; usable++ {
		key, more := <-made
		if !more {
			break
		}
		client.Await(key, types.KeyStateEnabled)
	}
	behind := time.Since(asked)
	cpuAfter, messagesAfter := c.spent(t)
	t.Logf("%s: %d keys in %v; the last replica was usable %v after the last call; a key cost %.1f messages between Regions and %.2f ms of processor time",
		c.by, usable, asked.Sub(began).Round(time.Millisecond), behind.Round(time.Millisecond),
		(messagesAfter-messages)/float64(usable), 1000*(cpuAfter-cpu)/float64(usable))
}

// spent is what all nodes have used: seconds of processor time, and messages to other Regions.
func (c *cluster) spent(t *testing.T) (cpu, messages float64) {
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
					t.Fatalf("%s tells nothing of %s", layout.NodeName(region, n), name)
				}
				v, err := strconv.ParseFloat(string(found[1]), 64)
				ok(t, err)
				*sum += v
			}
		}
	}
	return cpu, messages
}

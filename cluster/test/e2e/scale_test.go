package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/regiontest"
)

// TestManyKeys benchmarks a Region with MERIDIAN_TEST_SIZE keys, half of them multi-Region: recovery
// time after kill -9 of all nodes, list pagination latency, memory and disk use. It then replicates
// MERIDIAN_REPLICAS keys to a second Region under Encrypt load. MERIDIAN_KEYS_IN names a directory
// that keeps the cluster between runs. The test logs timings but does not assert on them.
func TestManyKeys(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "keys")
	keys := sizetest.Budget(t, 1_000_000)
	c := largeCluster(t, cmp.Or(os.Getenv("MERIDIAN_KEYS_IN"), filepath.Join(t.TempDir(), "cluster")), keys)
	defer c.do(t, "down")
	c.do(t, "up", "--detach")
	t.Run("start", c.measureRecovery)
	t.Run("rest", c.measureIdle)
	t.Run("lists", func(t *testing.T) { c.measureLists(t, min(3, keys/60_000)) })
	t.Run("replicas", func(t *testing.T) { c.measureReplication(t, int(setting(t, "MERIDIAN_REPLICAS", 1000))) })
	t.Run("rest", c.measureIdle)
}

// largeCluster opens the two-Region cluster in data, or creates it with the given number of keys in
// the first Region. For speed, it builds the state store directly and bootstraps each node's Raft
// log from a snapshot.
func largeCluster(t *testing.T, data string, keys int) *cluster {
	t.Helper()
	if f, err := layout.ReadCluster(layout.Dir(data)); err == nil {
		return &cluster{t: t, data: data, port: f.Port, slow: true}
	}
	port := clustertest.FreePort(t, 2, nodes)
	created, err := operate.Prepare(data, operate.Options{Regions: []string{east, west}, Nodes: nodes, Port: port}, process.Program{}, t.Logf)
	ok(t, err)
	began := time.Now()
	region := &created.File.Regions[0]
	dir := func(n layout.Node) layout.NodeDir { return created.Dir.Node(n.Name) }
	ring, err := dir(region.Nodes[0]).Ring().Open()
	ok(t, err)
	c := regiontest.New(t, regiontest.Config{
		Dir: dir(region.Nodes[0]).State(), Ring: ring, Place: keyengine.Place{Partition: "aws", Region: east}, Regions: []string{east, west}, MemTableBytes: 64 << 20,
	})
	c.Grow(keys)
	founding := raftlog.InitialState{At: c.Store.Applied()}
	mark := c.Mark()
	for i, n := range region.Nodes {
		founding.Members = append(founding.Members, raftlog.Member{ID: n.ID, Addr: n.Internal, Voter: true})
		if i > 0 {
			ok(t, c.Store.Checkpoint(dir(n).State()))
		}
	}
	c.Close()
	for _, n := range region.Nodes {
		founding.Snapshot = bytes.NewReader(mark)
		ok(t, raftlog.CreateFrom(dir(n).Raft(), n.ID, founding))
	}
	region.Bootstrapped = true
	ok(t, layout.WriteCluster(created.Dir, created.File))
	t.Logf("%d keys made in %v", c.Keys, time.Since(began).Round(time.Second))
	return &cluster{t: t, data: data, port: port, slow: true}
}

// accountClient returns a retrying client for the numbered test account.
func (c *cluster) accountClient(region string, account int) kmstest.User {
	return c.retryingClient(region).As(regiontest.Account(account), "test")
}

// measureRecovery kills all nodes of a Region and measures the time from restart to the first
// Decrypt, the first CreateKey and the first usable replica.
func (c *cluster) measureRecovery(t *testing.T) {
	client := c.accountClient(east, 0)
	list, err := client.ListKeys(t.Context(), &kms.ListKeysInput{Limit: aws.Int32(1)})
	ok(t, err)
	blob := client.Seal(*list.Keys[0].KeyId, "before")
	noRetry, remoteClient := c.client(east), c.client(west)
	var took []string
	for range 5 {
		c.do(t, "kill", east)
		began := time.Now()
		var decrypted, created, replicated time.Duration
		var calls sync.WaitGroup
		calls.Go(func() {
			if _, err := c.run("start", east); err != nil {
				t.Error(err)
			}
		})
		calls.Go(func() {
			decrypted = timeToSuccess(t, began, func() error {
				_, err := noRetry.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
				return err
			})
		})
		calls.Go(func() {
			var key *string
			created = timeToSuccess(t, began, func() error {
				out, err := noRetry.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
				if err == nil {
					key = out.KeyMetadata.KeyId
				}
				return err
			})
			timeToSuccess(t, began, func() error {
				_, err := noRetry.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: aws.String(west)})
				return err
			})
			replicated = timeToSuccess(t, began, func() error {
				_, err := remoteClient.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key, Plaintext: []byte("abroad")})
				return err
			})
		})
		calls.Wait()
		took = append(took, fmt.Sprintf("%v, %v, %v", decrypted, created, replicated))
	}
	t.Logf("from the command `start` after kill -9 of all nodes to the first Decrypt, the first new key, and a replica of it that encrypts: %s", strings.Join(took, "; "))
}

// timeToSuccess retries call until it succeeds and returns the time elapsed since start.
func timeToSuccess(t *testing.T, start time.Time, call func() error) time.Duration {
	kmstest.Eventually(t, "the request succeeds", call)
	return time.Since(start).Round(10 * time.Millisecond)
}

// measureLists logs the latency of List and Describe operations in an account.
func (c *cluster) measureLists(t *testing.T, account int) {
	client := c.accountClient(east, account)
	var marker *string
	var at []string
	var key string
	for n := 0; ; n++ {
		var page *kms.ListKeysOutput
		took := median(t, func() (err error) {
			page, err = client.ListKeys(t.Context(), &kms.ListKeysInput{Limit: aws.Int32(1000), Marker: marker})
			return err
		})
		if n%10 == 0 || !page.Truncated {
			at = append(at, fmt.Sprintf("page %d %v", n+1, took))
		}
		if key = *page.Keys[0].KeyId; !page.Truncated {
			break
		}
		marker = page.NextMarker
	}
	t.Logf("ListKeys, 1000 a page: %s", strings.Join(at, ", "))
	t.Logf("DescribeKey %v, ListResourceTags %v, ListAliases of a key %v, the first 100 aliases %v",
		median(t, func() error {
			_, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: &key})
			return err
		}),
		median(t, func() error {
			_, err := client.ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: &key})
			return err
		}),
		median(t, func() error {
			_, err := client.ListAliases(t.Context(), &kms.ListAliasesInput{KeyId: &key})
			return err
		}),
		median(t, func() error {
			_, err := client.ListAliases(t.Context(), &kms.ListAliasesInput{Limit: aws.Int32(100)})
			return err
		}))
}

// median returns the median latency of 21 calls.
func median(t *testing.T, call func() error) time.Duration {
	t.Helper()
	var took []time.Duration
	for range 21 {
		began := time.Now()
		ok(t, call())
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[10].Round(10 * time.Microsecond)
}

// measureIdle logs each node's memory and disk use, and total CPU time over an idle minute.
func (c *cluster) measureIdle(t *testing.T) {
	before, _ := c.usage(t)
	<-time.After(time.Minute)
	after, _ := c.usage(t)
	var nodes []string
	for _, region := range []string{east, west} {
		for n := 1; n <= 3; n++ {
			dir := layout.Dir(c.data).Node(layout.NodeName(region, n))
			nodes = append(nodes, fmt.Sprintf("%s/%d %d and %d MiB", region, n, memoryOf(t, dir)>>20, sizeOf(t, dir.State())>>20))
		}
	}
	t.Logf("memory and state: %s; all nodes together took %.1f s of processor time in a quiet minute", strings.Join(nodes, ", "), after-before)
}

// memoryOf returns a node's proportional set size (PSS) in bytes.
func memoryOf(t *testing.T, dir layout.NodeDir) (bytes int64) {
	text, err := os.ReadFile(dir.PID())
	ok(t, err)
	var p struct{ PID int }
	ok(t, json.Unmarshal(text, &p))
	text, err = os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", p.PID))
	if os.IsPermission(err) {
		t.Log("only root can measure a node's memory, which is shown as 0")
		return 0
	}
	ok(t, err)
	_, after, _ := strings.Cut(string(text), "\nPss:")
	_, err = fmt.Sscan(after, &bytes)
	ok(t, err)
	return bytes << 10
}

func sizeOf(t *testing.T, dir string) (bytes int64) {
	ok(t, filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if info, gone := e.Info(); err == nil && gone == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil // files may be deleted during the walk
	}))
	return bytes
}

// measureReplication replicates keys to the second Region while both Regions serve Encrypt load,
// and logs the time and cost.
func (c *cluster) measureReplication(t *testing.T, replicas int) {
	const callers = 64
	quiet := c.startEncryptLoad(t)
	<-time.After(10 * time.Second)
	before := quiet()
	busy := c.startEncryptLoad(t)
	cpu, messages := c.usage(t)
	began := time.Now()
	keys := make(chan ownedKey, callers)
	var calls sync.WaitGroup
	for range callers {
		calls.Go(func() {
			for k := range keys {
				if _, err := k.client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &k.id, ReplicaRegion: aws.String(west)}); err != nil {
					t.Errorf("replicate %s: %v", k.id, err)
				}
			}
		})
	}
	c.forEachUnreplicated(t, replicas, func(i int, k ownedKey) {
		if keys <- k; i > 0 && i%10_000 == 0 {
			t.Logf("%d after %v", i, time.Since(began).Round(time.Second))
		}
	})
	close(keys)
	calls.Wait()
	requested := time.Since(began)
	c.do(t, "lag", "--wait-converged", "--timeout", "10m")
	took := time.Since(began)
	cpuAfter, messagesAfter := c.usage(t)
	t.Logf("%d replicas in a new Region: asked for in %v, all there after %v; each cost %.2f ms of processor time and %.1f messages, with what encrypts; Encrypt before: %s; meanwhile: %s",
		replicas, requested.Round(time.Second), took.Round(time.Second), 1000*(cpuAfter-cpu)/float64(replicas), (messagesAfter-messages)/float64(replicas), before, busy())
}

// ownedKey is a key ID and a client for the account that owns the key.
type ownedKey struct {
	client kmstest.User
	id     string
}

// forEachUnreplicated calls f for n multi-Region keys that have no replica.
func (c *cluster) forEachUnreplicated(t *testing.T, n int, f func(int, ownedKey)) {
	for i, account := 0, 0; ; account++ {
		replicas, client := map[string]bool{}, c.accountClient(east, account)
		for id := range keysOf(t, c.accountClient(west, account)) {
			replicas[id] = true
		}
		some := false
		for id := range keysOf(t, client) {
			if i == n {
				return
			}
			if some = true; strings.HasPrefix(id, "mrk-") && !replicas[id] {
				f(i, ownedKey{client, id})
				i++
			}
		}
		if !some {
			t.Errorf("there are %d multi-Region keys without a replica, not %d", i, n)
			return
		}
	}
}

// keysOf yields the IDs of an account's keys.
func keysOf(t *testing.T, client kmstest.User) iter.Seq[string] {
	return func(yield func(string) bool) {
		pages := kms.NewListKeysPaginator(client, &kms.ListKeysInput{Limit: aws.Int32(1000)})
		for pages.HasMorePages() {
			page, err := pages.NextPage(t.Context())
			ok(t, err)
			for _, k := range page.Keys {
				if !yield(*k.KeyId) {
					return
				}
			}
		}
	}
}

// startEncryptLoad sends 50 Encrypt requests per second to each Region. The returned function stops
// the load and summarizes its latency.
func (c *cluster) startEncryptLoad(t *testing.T) (end func() string) {
	stop := make(chan struct{})
	var callers sync.WaitGroup
	took := make([][]time.Duration, 4)
	for i := range took {
		client := c.accountClient([]string{east, west}[i%2], 999_999)
		key := client.Make(false)
		callers.Go(func() {
			pace := time.NewTicker(40 * time.Millisecond)
			defer pace.Stop()
			for {
				select {
				case <-stop:
					return
				case <-pace.C:
				}
				began := time.Now()
				if _, err := client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: &key, Plaintext: []byte("all the while")}); err != nil {
					t.Errorf("encrypt: %v", err)
					return
				}
				took[i] = append(took[i], time.Since(began))
			}
		})
	}
	return func() string {
		close(stop)
		callers.Wait()
		all := slices.Concat(took...)
		slices.Sort(all)
		at := func(q float64) time.Duration { return all[int(q*float64(len(all)))].Round(10 * time.Microsecond) }
		return fmt.Sprintf("%d calls, p50 %v, p99 %v", len(all), at(0.5), at(0.99))
	}
}

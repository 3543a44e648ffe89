package operate_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/customstore/hsm"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
)

const host = "xks.example.com"

// externalKeyStore creates an external key store with a running XKS proxy. change edits the proxy's
// settings, and end stops the proxy.
func externalKeyStore(t *testing.T, c *bubbletest.Cluster) (store string, change func(func(*xksproxy.Settings)), end func()) {
	t.Helper()
	proxies := &xksproxy.Fleet{Dir: c.Dir, Network: c.Program.Network}
	change = func(change func(*xksproxy.Settings)) {
		t.Helper()
		must(t, proxies.Change(host, func(s *xksproxy.Settings) error { change(s); return nil }))
	}
	change(func(*xksproxy.Settings) {})
	return testkit.CreateExternalStore(c.KMS(east), c.Dir.XKSProxy(host)), change, func() { must(t, proxies.Close()) }
}

// TestFlappingKeyStore encrypts while an XKS proxy repeatedly fails and recovers. All ciphertexts
// must decrypt afterwards, and ordinary keys must be unaffected.
func TestFlappingKeyStore(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		us := c.KMS(east)
		store, change, end := externalKeyStore(t, c)
		defer end()
		testkit.ConnectStore(us, store)
		testkit.AwaitConnected(us, store)
		external, ordinary := testkit.CreateExternalKey(us, store, "key-1"), us.Make(false)
		var mu sync.Mutex
		blobs, rejected, others := map[string][]byte{}, 0, 0
		over := make(chan struct{})
		var callers sync.WaitGroup
		for i := range 4 {
			callers.Go(func() {
				for n := 0; ; n++ {
					select {
					case <-over:
						return
					case <-time.After(time.Second):
					}
					text := fmt.Sprintf("%d %d", i, n)
					_, usual := us.Encrypt(t.Context(), &kms.EncryptInput{KeyId: &ordinary, Plaintext: []byte(text)})
					out, err := us.Encrypt(t.Context(), &kms.EncryptInput{KeyId: &external, Plaintext: []byte(text)})
					mu.Lock()
					switch {
					case usual != nil:
						t.Errorf("an ordinary key: %v", usual)
					case err == nil:
						blobs[text] = out.CiphertextBlob
					case kmstest.Code(err) == "KMSInvalidStateException":
						rejected++
					default:
						t.Errorf("a key whose proxy fails: %v", err)
					}
					others++
					mu.Unlock()
				}
			})
		}
		counts := func() [3]int {
			mu.Lock()
			defer mu.Unlock()
			return [3]int{len(blobs), rejected, others}
		}
		for what, fault := range map[string]func(*xksproxy.Settings){
			"hangs":      func(s *xksproxy.Settings) { s.DelayMillis = 60_000 },
			"is down":    func(s *xksproxy.Settings) { s.Fault = xksproxy.Down },
			"throttles":  func(s *xksproxy.Settings) { s.Fault = "ThrottlingException" },
			"is foreign": func(s *xksproxy.Settings) { s.Fault = xksproxy.Foreign },
		} {
			healthy := counts()
			time.Sleep(20 * time.Second)
			duringFault := counts()
			change(fault)
			time.Sleep(20 * time.Second)
			now := counts()
			change(func(s *xksproxy.Settings) { s.Fault, s.DelayMillis = "", 0 })
			if duringFault[0]-healthy[0] < 50 || now[1]-duringFault[1] < 50 || now[2]-duringFault[2] < 50 {
				t.Errorf("a proxy that %s: encrypted, refused and in all %v before, %v until then, %v in the end", what, healthy, duringFault, now)
			}
		}
		time.Sleep(20 * time.Second)
		close(over)
		callers.Wait()
		for text, blob := range blobs {
			us.Opens(blob, text)
		}
		t.Logf("%d calls encrypted and %d were refused, of %d", len(blobs), rejected, others)
	})
}

// TestLeaderKilledDuringKeyStoreConnect checks that the next leader finishes connecting an external
// key store, and that every node can then use it.
func TestLeaderKilledDuringKeyStoreConnect(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		us := c.KMS(east)
		store, change, end := externalKeyStore(t, c)
		defer end()
		change(func(s *xksproxy.Settings) { s.DelayMillis = 200 }) // kill the leader before the proxy responds
		testkit.ConnectStore(us, store)
		leader := c.Leader(east)
		must(t, c.Kill(t.Context(), leader))
		change(func(s *xksproxy.Settings) { s.DelayMillis = 0 })
		testkit.AwaitConnected(us.Trying(testkit.ElectionAttempts), store)
		must(t, c.Start(t.Context(), leader))
		blob := us.Seal(testkit.CreateExternalKey(us, store, "key-1"), "hello")
		for _, name := range append(followers(leader), leader) {
			c.At(name).Opens(blob, "hello")
		}
	})
}

// TestKeysStayInHSMs checks that no node can use a CloudHSM key while the HSMs are unavailable.
func TestKeysStayInHSMs(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us, password := t.Context(), c.KMS(east), "a password of kmsuser"
		created, err := hsm.Create(c.Dir.HSMs(), east, "", password, 2)
		must(t, err)
		out, err := us.CreateCustomKeyStore(ctx, &kms.CreateCustomKeyStoreInput{
			CustomKeyStoreName: &created.ID, CloudHsmClusterId: &created.ID, KeyStorePassword: &password, TrustAnchorCertificate: &created.TrustAnchor,
		})
		must(t, err)
		testkit.ConnectStore(us, *out.CustomKeyStoreId)
		testkit.AwaitConnected(us, *out.CustomKeyStoreId)
		key, err := us.CreateKey(ctx, &kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: out.CustomKeyStoreId})
		must(t, err)
		blob := us.Seal(*key.KeyMetadata.KeyId, "hello")
		everywhere := func(when string, works bool) {
			t.Helper()
			for _, name := range c.File.Nodes() {
				got, err := c.At(name).Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob})
				if works != (err == nil) {
					t.Errorf("%s, node %s: Decrypt returned %v, want success: %t", when, name, err, works)
				}
				if err == nil && string(got.Plaintext) != "hello" {
					t.Errorf("%s, node %s: plaintext = %q, want hello", when, name, got.Plaintext)
				}
			}
		}
		everywhere("with its HSMs", true)
		for _, down := range []bool{true, false} {
			must(t, hsm.Change(c.Dir.HSMs(), created.ID, func(all *hsm.Cluster) error {
				for i := range all.HSMs {
					all.HSMs[i].Down = down
				}
				return nil
			}))
			everywhere(fmt.Sprintf("with HSMs that are down: %t", down), !down)
		}
		token := filepath.Join(c.Dir.HSMs(), "token")
		must(t, os.Rename(token, token+".away"))
		everywhere("without the token", false)
		must(t, os.Rename(token+".away", token))
		everywhere("with the token", true)
	})
}

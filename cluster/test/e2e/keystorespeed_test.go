package e2e

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestKeyStoreSpeed compares Encrypt throughput on an external (XKS) key with calling the proxy
// directly, and measures an ordinary key while the proxy hangs. MERIDIAN_TEST_SIZE sets the
// duration of each measurement.
func TestKeyStoreSpeed(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "")
	duration := sizetest.Duration(t, 3*time.Second)
	const callers = 16
	const host = "xks.example.com"
	c := start(t, []string{east}, nodes)
	c.startProxy(t, host)
	us := c.retryingClient(east)
	store := testkit.CreateExternalStore(us, layout.Dir(c.data).XKSProxy(host))
	testkit.ConnectStore(us, store)
	testkit.AwaitConnected(us, store)
	external, ordinary := testkit.CreateExternalKey(us, store, "key-1"), us.Make(false)

	settings, err := xksproxy.Read(layout.Dir(c.data).XKSProxy(host))
	ok(t, err)
	direct := xks.New(keymanager.Settings{
		Region: east, Endpoint: "https://" + host, Path: settings.Path, AccessKeyID: settings.Credentials[0].AccessKeyID, Secret: settings.Credentials[0].Secret,
	}, xks.Options{Routes: layout.Dir(c.data).XKSRoutes()})
	defer direct.Close()
	plaintext := make([]byte, 32)
	proxy := func(ctx context.Context, _ kmstest.User) error {
		_, err := direct.Encrypt(ctx, keymanager.Use{Operation: "Encrypt", RequestID: "1", Key: "key-2"}, plaintext, nil)
		return err
	}
	encrypt := func(key string) func(context.Context, kmstest.User) error {
		return func(ctx context.Context, client kmstest.User) error {
			_, err := client.Encrypt(ctx, &kms.EncryptInput{KeyId: &key, Plaintext: plaintext})
			return err
		}
	}
	measure := func(what string, call func(context.Context, kmstest.User) error) {
		t.Helper()
		var calls, failed, slowest atomic.Int64
		var all sync.WaitGroup
		end := time.Now().Add(duration)
		for range callers {
			all.Go(func() {
				client := c.client(east)
				for began := time.Now(); began.Before(end); began = time.Now() {
					if call(t.Context(), client) != nil {
						failed.Add(1)
					}
					calls.Add(1)
					took := int64(time.Since(began))
					for was := slowest.Load(); took > was && !slowest.CompareAndSwap(was, took); was = slowest.Load() {
					}
				}
			})
		}
		all.Wait()
		t.Logf("%-45s %7.0f a second, %d of %d failed, the slowest took %v", what, float64(calls.Load())/duration.Seconds(), failed.Load(), calls.Load(), time.Duration(slowest.Load()).Round(time.Millisecond))
	}
	for range 3 {
		measure("the proxy, called directly", proxy)
		measure("Encrypt with the external key", encrypt(external))
		measure("Encrypt with an ordinary key", encrypt(ordinary))
		c.do(t, "xks-proxy", "set", "--host", host, "--latency", "1m")
		stop := make(chan struct{})
		var hanging sync.WaitGroup
		for range 4 * callers {
			hanging.Go(func() {
				for client := c.client(east); ; {
					select {
					case <-stop:
						return
					default:
					}
					_ = encrypt(external)(t.Context(), client) // fails on the 250 ms XKS proxy timeout
				}
			})
		}
		measure("the same, while 64 callers wait for the proxy", encrypt(ordinary))
		close(stop)
		hanging.Wait()
		c.do(t, "xks-proxy", "set", "--host", host, "--latency", "0s")
	}
	if load, err := os.ReadFile(filepath.Join("/proc", "loadavg")); err == nil {
		t.Logf("load %s", strings.TrimSpace(string(load)))
	}
}

// startProxy runs `meridian xks-proxy` for the cluster until the test ends.
func (c *cluster) startProxy(t *testing.T, host string) {
	t.Helper()
	cmd := exec.Command(program, "xks-proxy", "--quiet", "--host", host, "--data", c.data)
	cmd.Env = cleanEnv()
	output, err := cmd.StderrPipe()
	ok(t, err)
	ok(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("the proxy ended: %v", err)
		}
	})
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if lines.Text() == "Ready." {
			return
		}
	}
	t.Fatal("the proxy did not become ready")
}

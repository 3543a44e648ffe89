package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// TestProbesFollowLoad checks that the gateway probes a ready node less often while its Region gets
// no requests, and that a request or an unready node restores the usual rate.
func TestProbesFollowLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int64
		var unready atomic.Bool
		log := slog.New(slog.DiscardHandler)
		node := httpserver.New(httpserver.Config{Log: log, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				return
			}
			if probes.Add(1); unready.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})})
		defer node.Close()
		localNodes := new(forward.LocalNodes)
		localNodes.Register("us-east-1/1", node)
		g := New(Config{LocalNodes: localNodes, Log: log, File: &layout.Cluster{Regions: []layout.Region{
			{Name: "us-east-1", Nodes: []layout.Node{{Name: "us-east-1/1", KMS: "127.0.0.1:1"}}},
		}}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go g.Watch(ctx)
		expect := func(when string, during time.Duration, least, most int64) {
			t.Helper()
			time.Sleep(during)
			synctest.Wait()
			if n := probes.Swap(0); n < least || n > most {
				t.Errorf("%s: %d probes in %v, want %d to %d", when, n, during, least, most)
			}
		}

		time.Sleep(5500 * time.Millisecond)
		probes.Store(0)
		expect("idle", 10*time.Second, 10, 10)
		g.serveAPI(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil), "us-east-1")
		expect("at a request", 0, 1, 1)
		expect("after a request", time.Second, 6, 7)
		unready.Store(true)
		expect("unready", 10*time.Second, 60, 75)
	})
}

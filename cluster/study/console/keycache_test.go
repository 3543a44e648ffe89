package console

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// countingSource counts the key listings and single-key reads of a node.
type countingSource struct {
	*adminapi.Client
	lists, reads int
}

func (s *countingSource) EveryKey(ctx context.Context, atMillis int64) iter.Seq2[adminapi.KeyListing, error] {
	s.lists++
	return s.Client.EveryKey(ctx, atMillis)
}

func (s *countingSource) Key(ctx context.Context, id string, at adminapi.KeyQuery) (adminapi.KeyState, error) {
	s.reads++
	if at.Account == "" {
		return adminapi.KeyState{}, fmt.Errorf("reading %s would visit every account", id)
	}
	return s.Client.Key(ctx, id, at)
}

// startRegion starts a cluster of one Region and returns its client.
func startRegion(t *testing.T) *client.Client {
	t.Helper()
	var dir layout.Dir
	w, err := live.InProcess(t.Context(), live.Options{Regions: []string{"us-east-1"}, Console: func(_ context.Context, d layout.Dir, _ process.Program) http.Handler {
		dir = d
		return http.NotFoundHandler()
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	c, err := client.Open(string(dir), t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestKeyCacheReadsOnlyChangedKeys(t *testing.T) {
	c := startRegion(t)
	account := "000000000000"
	call := func(operation, format string, args ...any) string {
		t.Helper()
		var out struct{ KeyMetadata struct{ KeyID string } }
		var into any
		if operation == "CreateKey" {
			into = &out
		}
		if err := c.Call(t.Context(), "us-east-1", account, operation, json.RawMessage(fmt.Sprintf(format, args...)), into); err != nil {
			t.Fatal(err)
		}
		return out.KeyMetadata.KeyID
	}
	var mirror regionKeys
	var cache keyCache
	check := func(step string, lists, reads int) {
		t.Helper()
		node, head, err := connect(t.Context(), c, c.Layout.Regions[0])
		if err != nil {
			t.Fatal(err)
		}
		source := &countingSource{Client: node}
		if _, _, err := mirror.refresh(t.Context(), source, head); err != nil || source.lists != lists || source.reads != reads {
			t.Errorf("%s: %d listings and %d reads (error %v), want %d and %d", step, source.lists, source.reads, err, lists, reads)
		}
		held, silent := c.EveryKey(t.Context(), 0)
		if got, want := cache.current(t.Context(), c), view.KeysOf(c.Layout.Names(), silent, held.States); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the cached table differs from a fresh listing", step)
		}
	}

	a, b := call("CreateKey", `{}`), call("CreateKey", `{"MultiRegion": true}`)
	check("first use", 1, 0)
	check("no change", 0, 0)
	call("DisableKey", `{"KeyId": %q}`, a)
	call("CreateAlias", `{"AliasName": "alias/x", "TargetKeyId": %q}`, a)
	check("two changes of one key", 0, 1)
	call("UpdateAlias", `{"AliasName": "alias/x", "TargetKeyId": %q}`, b)
	check("alias moved", 0, 2)
	account = "111122223333"
	call("CreateAlias", `{"AliasName": "alias/x", "TargetKeyId": %q}`, call("CreateKey", `{}`))
	check("the same alias in another account", 0, 1)
	call("DeleteAlias", `{"AliasName": "alias/x"}`)
	check("alias deleted", 0, 1)
	for range minReloadKeys {
		call("CreateKey", `{}`)
	}
	check("many changes", 1, 0)

	c = startRegion(t)
	call("CreateKey", `{}`)
	check("another log, as after a reset", 1, 0)
}

func TestAbridgeKeepsFirstAndRecentKeys(t *testing.T) {
	var keys view.Keys
	cache := keyCache{changedAt: map[string]int{}}
	for i := range 10000 {
		keys.Rows = append(keys.Rows, view.KeyRow{Key: fmt.Sprint(i)})
		cache.changedAt[fmt.Sprint(i)] = i + 1
	}
	cache.changedAt["5000"] = 20000
	got := cache.abridge(keys)
	if len(got.Rows) != maxOverviewKeys || got.Omitted != 10000-maxOverviewKeys {
		t.Errorf("%d rows, %d omitted", len(got.Rows), got.Omitted)
	}
	for _, id := range []string{"0", "5000", "9999"} {
		if !slices.ContainsFunc(got.Rows, func(r view.KeyRow) bool { return r.Key == id }) {
			t.Errorf("key %s was omitted", id)
		}
	}
}

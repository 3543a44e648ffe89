//go:build browser

package browser

import (
	"fmt"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// createKeys creates n multi-Region keys, and replicates every tenth.
func createKeys(t *testing.T, be *live.Backend, n int) []string {
	const clients = 50
	ids := make([]string, n)
	var wg sync.WaitGroup
	for client := range clients {
		wg.Go(func() {
			for i := client; i < n; i += clients {
				if ids[i] = create(t, be); i%10 > 0 {
					continue
				}
				input := fmt.Appendf(nil, `{"KeyId": %q, "ReplicaRegion": %q}`, ids[i], west)
				if r, err := be.Call(t.Context(), world.Call{Region: east, Operation: "ReplicateKey", Input: input}); err != nil || r.Code != "" {
					t.Errorf("ReplicateKey: %v %s", err, r.Text)
				}
			}
		})
	}
	wg.Wait()
	return ids
}

// TestManyKeys checks that no view's responses or elements grow with the number of keys, which is
// 1,000 unless MERIDIAN_TEST_SIZE sets it.
func TestManyKeys(t *testing.T) {
	const maxResponseBytes, maxElements = 100_000, 2000
	n := sizetest.Budget(t, 1000)
	w, _ := startCluster(t, 1, east, west)
	ids := createKeys(t, w, n)
	p := inspector{open(t, w.Address()+"/_meridian/#/overview", 1440, 900)}
	bounded := func(view string) {
		t.Helper()
		size := value[int](p.page, `Math.max(globalThis.state ? JSON.stringify(state.keys).length : 0,
			...performance.getEntriesByType('resource').filter((r) => r.name.includes('/api/')).map((r) => r.decodedBodySize))`)
		elements := value[int](p.page, `(performance.clearResourceTimings(), document.querySelectorAll('*').length)`)
		if size == 0 || size > maxResponseBytes || elements > maxElements {
			t.Errorf("%s: a response of %d bytes and %d elements, want at most %d and %d", view, size, elements, maxResponseBytes, maxElements)
		}
		p.screenshot(view)
	}

	p.until("all keys are counted", fmt.Sprintf(`state.keys.rows.length + state.keys.omitted === %d`, n))
	bounded("overview")
	p.until("a new key is listed", fmt.Sprintf(`state.keys.rows.some((r) => r.key === %q)`, create(t, w)))
	p.do("search for a key", chromedp.SendKeys(`#find`, ids[0][:14], chromedp.ByQuery))
	p.click(fmt.Sprintf(`#every-key[href$=%q]`, ids[0][:14]))
	p.do("open the inspector", chromedp.WaitVisible(`#inspect #view`, chromedp.ByQuery))
	p.waitText(".pager", "1–1 of 1")
	p.follow("#view", ids[0], "Key mrk-")
	p.waitRegion(west, "Enabled")
	bounded("key")
	for _, list := range [][2]string{{"keys", "Keys"}, {"events", "Event log"}, {"messages", "Replication messages"}, {"requests", "Requests"}} {
		route, heading := list[0], list[1]
		p.visit(route, heading)
		p.follow(".pager", "Next page", heading)
		p.waitText(".pager", "51–100 of ")
		bounded(route)
	}
	p.follow("[aria-label=requests]", "Key", "Request ")
	p.waitText("#view", "Audit record")
	bounded("request")
	p.visit("key?entry=%2310&region="+east+"&key="+ids[0], "as of record 10")
	p.waitRegion(east, east) // whether the key exists by then depends on how requests were batched
	bounded("earlier-key")
}

//go:build browser

package browser

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// startCluster starts an in-process cluster with a console. It has the default Regions unless some
// are given.
func startCluster(t *testing.T, nodes int, regions ...string) (w *live.Backend, data layout.Dir) {
	t.Helper()
	w, err := live.InProcess(t.Context(), live.Options{Nodes: nodes, Regions: regions, Console: func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler {
		data = dir
		return console.New(ctx, dir, program)
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return w, data
}

// startConsole starts an in-process cluster and returns its console URL.
func startConsole(t *testing.T) string {
	t.Helper()
	w, _ := startCluster(t, 1)
	return w.Address() + "/_meridian/"
}

// cell returns the CSS selector of a Region's cell in a key table with one key.
func cell(region string) string { return fmt.Sprintf(`.keys [data-cell^="%s "]`, region) }

// link returns the CSS selector of a button on the link between the first two Regions.
func link(does string) string {
	return fmt.Sprintf(`[aria-label="%s the link between us-east-1 and eu-west-1"]`, does)
}

// TestByMouse partitions two Regions, checks that a new replica stays pending until the link heals,
// and then rewinds the timeline to the pending state.
func TestByMouse(t *testing.T) {
	p := open(t, startConsole(t), 1440, 900)
	p.click(`.keys .below button`)
	p.click(`#menu button`)
	p.click(link("Partition"))
	p.waitText(`#sentence`, "us-east-1 and eu-west-1 are partitioned.")
	p.click(cell(west) + ` .here`)
	p.waitText(cell(west), "not replicated yet")
	p.waitText(`#sentence`, "eu-west-1 has not received its replica of")
	p.audit("overview")
	p.waitText(`.history`, "us-east-1: ReplicateKey to eu-west-1")
	p.click(`#next`) // heals the partition
	p.waitText(cell(west)+` .bead`, "replica")
	p.waitText(`#sentence`, "All Regions are in sync.")
	p.waitText(`.typed`, "meridian heal")
	p.waitText(`.typed`, "Meridian only")
	p.waitText(`.history`, "eu-west-1: replica is Creating")
	p.waitText(`.history`, "eu-west-1: replica is Enabled")

	p.click(`.keys .name a`) // opens the key's page
	p.click(`#try > p button`)
	p.waitText(`#tries`, "Decrypt in eu-west-1: 200 OK")
	p.waitText(`#tries`, "Plaintext, decoded: “hello”.")
	p.waitText(`#tries`, "Audit record")
	p.audit("key")
	p.click(`#all-keys`)

	p.click(`.history li:has(+ .broken) > a`) // the ReplicaAdded event
	p.waitText(`#tell`, "ago.")
	p.waitText(cell(west), "not replicated yet")
	p.waitText(`.records`, "ReplicaAdded")
	p.until("nothing can be done there", `!document.querySelector('.map button, .here')`)
	p.audit("past")
	p.click(`#next`)
	p.waitText(`#sentence`, "All Regions are in sync.")
}

// TestByKeyboard partitions and heals a link and navigates the timeline by keyboard, in a narrow
// window in dark mode.
func TestByKeyboard(t *testing.T) {
	p := open(t, startConsole(t), 420, 900)
	p.dark(true)
	p.tab(`.keys .below button`)
	p.press(kb.Enter)
	p.until("the menu has the focus", `document.activeElement.closest('#menu')`)
	p.press(kb.Enter)
	p.waitText(cell(east), "primary")
	p.tab(link("Partition"))
	p.press(kb.Enter)
	p.waitText(`#sentence`, "are partitioned")
	p.tab(cell(west) + ` .here`)
	p.press(kb.Enter)
	p.waitText(cell(west), "not replicated yet")
	p.press("h")
	p.waitText(cell(west)+` .bead`, "replica")
	p.waitText(`#sentence`, "All Regions are in sync.")
	p.tab(`.picture a[tabindex="0"]`)
	p.press(kb.ArrowLeft, kb.ArrowLeft)
	p.waitText(`#tell`, "ago.")
	p.until("the focus is on the moment", `document.activeElement.matches('.picture a') && document.activeElement.ariaLabel.includes(document.getElementById('sentence').textContent.slice(0, -1))`)
	p.press("n")
	p.waitText(`#sentence`, "All Regions are in sync.")
}

// TestNarrow checks that a very long alias causes no horizontal scrolling at the equivalent of 200%
// zoom.
func TestNarrow(t *testing.T) {
	p := open(t, startConsole(t), 720, 450)
	p.click(`.keys .below button`)
	p.click(`#menu button`)
	p.waitText(cell(east), "primary")
	long := fmt.Sprintf("%0240d", 0)
	p.until("it has a long name", fmt.Sprintf(`import(new URL('acts.js', document.querySelector('[src$="console.js"]').src)).then(({ ask }) => ask('try', { region: %q, account: '000000000000', call: 'CreateAlias', input: { AliasName: 'alias/%s', TargetKeyId: state.keys.rows[0].key } })) && true`, east, long))
	p.waitText(`.keys .name`, long)
	for _, page := range []string{"the keys", "a key"} {
		if wide := value[int](p, `document.documentElement.scrollWidth`); wide > 720 {
			t.Errorf("%s: the page is %d wide", page, wide)
		}
		p.accessible(page)
		p.screenshot(page)
		if page == "the keys" {
			p.click(`.keys .name a`)
			p.waitText(`#key-says`, "in sync")
		}
	}
}

// After disk loss, the page gives the same advice as `meridian status` and does not offer to
// restart the node.
func TestLostDisks(t *testing.T) {
	var data layout.Dir
	w, err := live.InProcess(t.Context(), live.Options{Nodes: 3, Regions: []string{east, west}, Console: func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler {
		data = dir
		return console.New(ctx, dir, program)
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() }) // fails because of the deleted node directories
	p := open(t, w.Address()+"/_meridian/", 1440, 900)
	kill := func(node string) {
		if err := w.Act(t.Context(), "kill", node); err != nil {
			t.Fatal(err)
		}
	}
	lose := func(node, text, advice string) {
		if err := os.RemoveAll(string(data.Node(node))); err != nil {
			t.Fatal(err)
		}
		p.waitText(`#sentence`, text)
		p.waitText(`.advice`, advice)
		p.until("nothing offers to start it", `![...document.querySelectorAll('button')].some((e) => e.textContent.startsWith('Start'))`)
		p.accessible(text)
		p.screenshot(node)
	}
	kill(east + "/1")
	p.waitText(`#next`, "Start it")
	lose(east+"/1", "1 node in us-east-1 is down.", "meridian replace us-east-1/1")
	kill(east + "/2")
	lose(east+"/2", "us-east-1 has lost its disks.", "meridian recover-region us-east-1 --accept-data-loss")
	p.waitText(`.advice`, "This loses changes stored only on the lost nodes")
	p.waitText(`.history`, "us-east-1 is unavailable")
	if history := value[string](p, `document.querySelector('.history').textContent`); strings.Contains(history, "running again") {
		t.Errorf("no node runs again, and the history says: %s", history)
	}
}

// After the cluster stops, the page shows a single headline that reports the lost connection.
func TestGone(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	w, err := live.InProcess(ctx, live.Options{Console: console.New})
	if err != nil {
		t.Fatal(err)
	}
	p := open(t, w.Address()+"/_meridian/", 1024, 768)
	p.waitText(`#sentence`, "All Regions are in sync.")
	p.mu.Lock()
	p.muted = true // the browser logs the failed connections
	p.mu.Unlock()
	end()
	_ = w.Close()
	p.waitText(`#sentence`, "Meridian is not responding.")
	p.do("look", chromedp.WaitVisible(`#sentence`, chromedp.ByQuery))
	if n := value[int](p, `document.querySelectorAll('h1').length`); n != 1 {
		t.Errorf("%d headlines", n)
	}
	p.screenshot("gone")
}

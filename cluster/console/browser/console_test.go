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

	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/scenario/live"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// running starts a cluster in this process, and returns the address of its console.
func running(t *testing.T) string {
	t.Helper()
	w, err := live.InProcess(t.Context(), live.Options{Console: console.New})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return w.Address() + "/_meridian/"
}

// cell is where the page says what a Region has of the only key.
func cell(region string) string { return fmt.Sprintf(`.keys [data-cell^="%s "]`, region) }

// link is the button of the link between the first two Regions.
func link(does string) string {
	return fmt.Sprintf(`[aria-label="%s the link between Virginia and Ireland"]`, does)
}

// TestByMouse cuts a link, sees a replica wait beyond it, mends the link, and sees it arrive. Then it goes back to when it waited.
func TestByMouse(t *testing.T) {
	p := open(t, running(t), 1440, 900)
	p.click(`.keys .below button`)
	p.click(`#menu button`)
	p.click(link("Cut"))
	p.sees(`#sentence`, "Virginia and Ireland are cut apart.")
	p.click(cell(west) + ` .here`)
	p.sees(cell(west), "not here yet")
	p.sees(`#sentence`, "Ireland has not heard of")
	p.accessible("a replica waits")
	p.shot("waits")
	p.sees(`.history`, "Virginia promised Ireland a copy")
	p.click(`#next`) // it mends the link
	p.sees(cell(west), "replica")
	p.sees(`#sentence`, "All Regions agree.")
	p.sees(`.typed`, "meridian heal")
	p.sees(`.history`, "is in Ireland")

	p.click(`.keys .name a`) // its page
	p.click(`#try > p button`)
	p.sees(`#tries`, "Decrypt in Ireland: done")
	p.sees(`#tries`, "It says “hello”.")
	p.sees(`#tries`, "The audit record")
	p.accessible("after a try")
	p.shot("key")
	p.click(`#all-keys`)

	p.click(`.history li:has(+ .broken) > a`) // the copy is promised
	p.sees(`#tell`, "ago.")
	p.sees(cell(west), "not here yet")
	p.sees(`.records`, "ReplicaAdded")
	p.until("nothing can be done there", `!document.querySelector('.map button, .here')`)
	p.accessible("in the past")
	p.shot("past")
	p.click(`#next`)
	p.sees(`#sentence`, "All Regions agree.")
}

// TestByKeyboard does the same without a mouse, in a narrow window and in the dark, and reads the line of time.
func TestByKeyboard(t *testing.T) {
	p := open(t, running(t), 420, 900)
	p.dark(true)
	p.tab(`.keys .below button`)
	p.press(kb.Enter)
	p.until("the menu has the focus", `document.activeElement.closest('#menu')`)
	p.press(kb.Enter)
	p.sees(cell(east), "primary")
	p.tab(link("Cut"))
	p.press(kb.Enter)
	p.sees(`#sentence`, "cut apart")
	p.tab(cell(west) + ` .here`)
	p.press(kb.Enter)
	p.sees(cell(west), "not here yet")
	p.press("h")
	p.sees(cell(west), "replica")
	p.sees(`#sentence`, "All Regions agree.")
	p.tab(`.picture a[tabindex="0"]`)
	p.press(kb.ArrowLeft, kb.ArrowLeft)
	p.sees(`#tell`, "ago.")
	p.until("the focus is on the moment", `document.activeElement.matches('.picture a') && document.activeElement.ariaLabel.includes(document.getElementById('sentence').textContent.slice(0, -1))`)
	p.press("n")
	p.sees(`#sentence`, "All Regions agree.")
}

// TestNarrow reads the page at 200 % and with a name that is as long as a name can be.
func TestNarrow(t *testing.T) {
	p := open(t, running(t), 720, 450)
	p.click(`.keys .below button`)
	p.click(`#menu button`)
	p.sees(cell(east), "primary")
	long := fmt.Sprintf("%0240d", 0)
	p.until("it has a long name", fmt.Sprintf(`import(new URL('acts.js', document.querySelector('[src$="console.js"]').src)).then(({ ask }) => ask('try', { region: %q, account: '000000000000', call: 'CreateAlias', input: { AliasName: 'alias/%s', TargetKeyId: state.keys.rows[0].key } })) && true`, east, long))
	p.sees(`.keys .name`, long)
	for _, page := range []string{"the keys", "a key"} {
		if wide := value[int](p, `document.documentElement.scrollWidth`); wide > 720 {
			t.Errorf("%s: the page is %d wide", page, wide)
		}
		p.accessible(page)
		p.shot(page)
		if page == "the keys" {
			p.click(`.keys .name a`)
			p.sees(`#key-says`, "agrees")
		}
	}
}

// TestLostDisks: the page leads where `meridian status` does, and offers no start that cannot work.
func TestLostDisks(t *testing.T) {
	var folder layout.Dir
	w, err := live.InProcess(t.Context(), live.Options{Nodes: 3, Regions: []string{east, west}, Console: func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler {
		folder = dir
		return console.New(ctx, dir, program)
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	p := open(t, w.Address()+"/_meridian/", 1440, 900)
	kill := func(node string) {
		if err := w.Act(t.Context(), "kill", node); err != nil {
			t.Fatal(err)
		}
	}
	lose := func(node, says, advice string) {
		if err := os.RemoveAll(string(folder.Node(node))); err != nil {
			t.Fatal(err)
		}
		p.sees(`#sentence`, says)
		p.sees(`.advice`, advice)
		p.until("nothing offers to start it", `![...document.querySelectorAll('button')].some((e) => e.textContent.startsWith('Start'))`)
		p.accessible(says)
		p.shot(node)
	}
	kill(east + "/1")
	p.sees(`#next`, "Start it")
	lose(east+"/1", "1 machine of Virginia is down.", "meridian replace us-east-1/1")
	kill(east + "/2")
	lose(east+"/2", "Virginia has lost its disks.", "meridian recover-region us-east-1 --accept-data-loss")
	p.sees(`.advice`, "That costs changes that only the lost nodes had")
	p.sees(`.history`, "Virginia went dark")
	if history := value[string](p, `document.querySelector('.history').textContent`); strings.Contains(history, "runs again") {
		t.Errorf("no node runs again, and the history says: %s", history)
	}
}

// TestGone says so when the cluster is gone, and nothing else.
func TestGone(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	w, err := live.InProcess(ctx, live.Options{Console: console.New})
	if err != nil {
		t.Fatal(err)
	}
	p := open(t, w.Address()+"/_meridian/", 1024, 768)
	p.sees(`#sentence`, "All Regions agree.")
	p.mu.Lock()
	p.deaf = true // the browser complains that nobody answers
	p.mu.Unlock()
	end()
	_ = w.Close()
	p.sees(`#sentence`, "Meridian does not answer.")
	p.do("look", chromedp.WaitVisible(`#sentence`, chromedp.ByQuery))
	if n := value[int](p, `document.querySelectorAll('h1').length`); n != 1 {
		t.Errorf("%d headlines", n)
	}
	p.shot("gone")
}

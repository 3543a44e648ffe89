//go:build browser

package browser

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/virtual"
)

// site serves the folder of `make site`, and returns its address.
func site(t *testing.T) string {
	t.Helper()
	folder := os.Getenv("MERIDIAN_SITE")
	if folder == "" {
		t.Skip("MERIDIAN_SITE names no folder: `make browser` makes the site first")
	}
	s := httptest.NewServer(http.FileServer(http.Dir(folder)))
	t.Cleanup(s.Close)
	return s.URL
}

// TestFirstVisit reads the page before its engine is there, does without a lesson, and takes along what was done: as a scenario that plays.
func TestFirstVisit(t *testing.T) {
	p := open(t, site(t), 1440, 900)
	p.sees(`#sentence`, "What becomes of your keys")
	p.until("it is painted", `performance.getEntriesByName('first-contentful-paint').length > 0`)
	t.Logf("the page was painted after %.0f ms", value[float64](p, `performance.getEntriesByName('first-contentful-paint')[0].startTime`))
	p.accessible("at first")
	p.shot("first")
	p.click(`[aria-label="Cut the link between Virginia and Sydney"]`)
	p.sees(`#sentence`, "Virginia and Sydney are cut apart.")
	third := cell("ap-southeast-2")
	p.click(third + ` .here`)
	p.sees(third, "not here yet")
	p.click(`[aria-label="Mend the link between Virginia and Sydney"]`)
	p.sees(third, "replica")
	p.until("the clipboard is the test's", `(navigator.clipboard.writeText = (text) => { globalThis.copied = text; }) && true`)
	p.click(`.deeds button:last-child`)
	p.until("it is copied", `Boolean(globalThis.copied)`)
	text := value[string](p, `globalThis.copied`)
	s, err := scenario.Parse("copied", text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	w, err := virtual.New(virtual.Options{Regions: s.Regions, Nodes: s.Nodes})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if r := scenario.Run(t.Context(), s, w, &out); r.Verdict != scenario.Passed || len(r.Steps) < 8 {
		t.Errorf("%s: %s\n%s", r.Verdict, r.Reason, &out)
	}
	t.Logf("copied:\n%s", text)
}

// TestBack goes back in a lesson, and sees the Regions as they were then.
func TestBack(t *testing.T) {
	p := open(t, site(t), 1440, 900)
	p.click(`#next`)
	p.sees(`#sentence`, "You make a key")
	p.until("the lesson has begun", `state.lesson.playing && !state.coming`)
	p.click(`#next`)
	p.sees(`#sentence`, "Nothing gets through")
	p.until("the link is cut", `state.status.faults.length === 1`)
	p.click(`.go button`)
	p.sees(`#sentence`, "You make a key")
	p.until("the link is whole", `!document.querySelector('.map .cut')`)
	p.shot("back")
	p.click(`#next`)
	p.sees(`#sentence`, "Nothing gets through")
	p.until("the link is cut", `document.querySelector('.map .cut')`)
}

// TestRefused has a stranger use a key, by keyboard, in a narrow window and in the dark, and asks why it was refused.
func TestRefused(t *testing.T) {
	p := open(t, site(t), 390, 844)
	p.dark(true)
	p.until("the engine is there", `state.loading === 1`)
	p.tab(`.keys .name a`)
	p.press(kb.Enter)
	p.tab(`#try summary`)
	p.press(kb.Enter)
	p.tab(`#try [name=access]`)
	p.press("111122223333", kb.Tab, "test", kb.Enter)
	p.sees(`#tries`, "Encrypt in Virginia: User: arn:aws:iam::111122223333:root is not authorized")
	p.tab(`.history .refused > a`)
	p.press(kb.Enter)
	p.tab(`.records button`)
	p.press(kb.Enter)
	p.sees(`.records`, "The caller was told: “User: arn:aws:iam::111122223333:root is not authorized")
	p.sees(`.records`, "nearly: ")
	p.accessible("after a refusal")
	p.shot("refused")
}

// TestGallery reads the table of claims.
func TestGallery(t *testing.T) {
	p := open(t, site(t)+"/gallery.html", 390, 844)
	p.sees(`#disabled-encrypt`, "A disabled key does not encrypt")
	p.accessible("the gallery")
	p.shot("gallery")
}

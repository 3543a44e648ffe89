//go:build browser

package browser

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
)

// site serves the output of `make site` and returns its URL.
func site(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("MERIDIAN_SITE")
	if dir == "" {
		t.Skip("MERIDIAN_SITE names no folder: `make browser` makes the site first")
	}
	s := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(s.Close)
	return s.URL
}

// TestFirstVisit checks that the site renders before the WebAssembly engine loads, and that a
// user's actions can be copied as a passing scenario.
func TestFirstVisit(t *testing.T) {
	p := open(t, site(t), 1440, 900)
	p.waitText(`#sentence`, "What happens to your keys")
	p.until("it is painted", `performance.getEntriesByName('first-contentful-paint').length > 0`)
	t.Logf("the page was painted after %.0f ms", value[float64](p, `performance.getEntriesByName('first-contentful-paint')[0].startTime`))
	p.audit("overview")
	p.click(`[aria-label="Partition the link between us-east-1 and ap-southeast-2"]`)
	p.waitText(`#sentence`, "us-east-1 and ap-southeast-2 are partitioned.")
	third := cell("ap-southeast-2")
	p.click(third + ` .here`)
	p.waitText(third, "not replicated yet")
	p.click(`[aria-label="Heal the link between us-east-1 and ap-southeast-2"]`)
	p.waitText(third+` .bead`, "replica")
	text, rejection := p.tryCopy(asScenario)
	if rejection != "" {
		t.Fatal(rejection)
	}
	s, err := scenario.Parse("copied", text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	w, err := virtual.New(virtual.Options{Regions: s.Regions, Nodes: s.Nodes})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	r := scenario.Run(t.Context(), s, w, &out, scenario.Options{})
	if r.Verdict != scenario.Passed {
		t.Errorf("verdict = %s (%s), want passed:\n%s", r.Verdict, r.Reason, &out)
	}
	if len(r.Steps) < 8 {
		t.Errorf("the scenario ran %d steps, want at least 8", len(r.Steps))
	}
	t.Logf("copied:\n%s", text)
}

// Stepping back in a lesson shows the Regions' earlier state.
func TestBack(t *testing.T) {
	p := open(t, site(t), 1440, 900)
	p.click(`#next`)
	p.waitText(`#sentence`, "You create a multi-Region key")
	p.until("the lesson has begun", `state.lesson.playing && !state.coming && state.beats.length > 0`)
	p.click(`#next`)
	p.waitText(`#sentence`, "A network partition")
	p.until("the link is cut", `state.status.faults.length === 1`)
	p.click(`.go button`)
	p.waitText(`#sentence`, "You create a multi-Region key")
	p.until("the link is whole", `!document.querySelector('.map .cut')`)
	p.screenshot("back")
	p.click(`#next`)
	p.waitText(`#sentence`, "A network partition")
	p.until("the link is cut", `document.querySelector('.map .cut')`)
}

func TestLessonOutputOnACluster(t *testing.T) { testLessonOutput(t, startConsole(t)) }

func TestLessonOutputOnTheSite(t *testing.T) { testLessonOutput(t, site(t)) }

// testLessonOutput checks, on a phone, that a lesson explains a wrong answer and shows each command
// with its real response.
func testLessonOutput(t *testing.T, address string) {
	p := open(t, address+"?story=replica-stuck-in-creating", 390, 844)
	p.waitText(`.typed`, `KeyMetadata.KeyState: "Enabled"`)
	p.click(`#next`)
	p.waitText(`#sentence`, "A network partition")
	p.waitText(`.typed`, "Meridian only")
	p.click(`#next`)
	p.click(`#guesses button`)
	p.waitText(`#explanation`, "Not quite.")
	p.waitText(`#explanation`, "Replication is asynchronous.")
	p.click(`#commands > summary`)
	p.click(`.typed summary`)
	p.waitText(`.typed details[open] pre`, `"KeyState": "Creating"`)
	p.audit("explanation")
	p.click(`#next`)
	p.waitText(`.typed`, "AccessDeniedException: ")
	p.screenshot("denied")
}

// TestAccessDenied uses a key from another account and opens the explanation of the denial, by
// keyboard in a narrow window in dark mode.
func TestAccessDenied(t *testing.T) {
	p := open(t, site(t), 390, 844)
	p.dark(true)
	p.until("the engine is there", `state.loading === 1`)
	p.tab(`.keys .name a`)
	p.press(kb.Enter)
	p.tab(`#try summary`)
	p.press(kb.Enter)
	p.tab(`#try [name=access]`)
	p.press("111122223333", kb.Tab, "test", kb.Enter)
	p.waitText(`#tries`, "Encrypt in us-east-1: AccessDeniedException: User: arn:aws:iam::111122223333:root is not authorized")
	p.tab(`.history .refused > a`)
	p.press(kb.Enter)
	p.tab(`.records button`)
	p.press(kb.Enter)
	p.waitText(`.records`, "The caller received: “User: arn:aws:iam::111122223333:root is not authorized")
	p.waitText(`.records`, "Closest match: ")
	p.audit("denial")
}

// TestGallery checks that the table of conformance claims renders and is accessible.
func TestGallery(t *testing.T) {
	p := open(t, site(t)+"/gallery.html", 390, 844)
	p.waitText(`#disabled-encrypt`, "Encrypt rejects a disabled key")
	p.audit("gallery")
}

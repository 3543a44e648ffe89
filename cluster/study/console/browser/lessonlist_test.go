//go:build browser

package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
)

const sydney = "ap-southeast-2"

// lacks fails the test if any element matches the selector.
func (p *page) lacks(selector string) {
	p.Helper()
	if html := value[string](p, fmt.Sprintf(`document.querySelector(%q)?.outerHTML ?? ''`, selector)); html != "" {
		p.Errorf("the page has %s: %.300s", selector, html)
	}
}

// checkList checks that every row of the list can be played, and that its texts suit a reader of the console.
func (p *page) checkList() {
	p.Helper()
	p.lacks(".shelf li button:disabled")
	text := value[string](p, `document.querySelector('.shelf').textContent`)
	for _, unwanted := range []string{"`", "--fencing", "backend"} {
		if strings.Contains(text, unwanted) {
			p.Errorf("the list contains %q", unwanted)
		}
	}
}

func TestStartingLagIsASetting(t *testing.T) {
	address, _ := startBinary(t, "serve", []string{east, west, sydney}, 1, "--lag", "aws-like")
	p := inspector{open(t, address+"/_meridian/#/overview", 1366, 768)}
	p.createKey()
	p.waitText(".history", "CreateKey")
	p.waitText("#lag-setting summary", "Lag: aws-like")
	p.waitText("#sentence", "All Regions are in sync.")
	p.lacks("#injected-faults, #stage .hatch, .history .broken")

	// Another profile is a fault, until heal restores the one from startup.
	control(t, address, `PUT /lag {"profile": "slow-replicas"}`)
	p.waitText("#injected-faults", "lag profile slow-replicas")
	p.waitText(".history li.broken", "lag profile slow-replicas")
	p.lacks("#lag-setting")
	control(t, address, `POST /heal {"all": true}`)
	p.waitText(".history li.mended", "lag profile slow-replicas")
	if text := value[string](p.page, `document.querySelector('.history').textContent`); strings.Contains(text, "aws-like") {
		t.Errorf("the history lists the starting profile: %s", text)
	}

	p.follow("nav", "Keys", "Keys")
	p.tab("#lag-setting summary")
	p.lacks("#banner")
	p.press(kb.Enter)
	p.waitText("#lag-setting[open]", "up to 4.5s between Regions")
	p.audit("setting")
	p.press(kb.Tab, kb.Enter)
	p.until("the line is gone", `!document.getElementById('lag-setting')`)
	if faults := string(control(t, address, "GET /faults")); strings.Contains(faults, "lag") {
		t.Errorf("faults = %s, want no lag profile", faults)
	}
}

func TestLessonListFollowsLagProfile(t *testing.T) {
	const blocked = "A one-way network partition"
	address, _ := startBinary(t, "serve", []string{east, west, sydney}, 1, "--lag", "aws-like")
	p := open(t, address+"/_meridian/", 1366, 768)
	p.waitText("#lag-notice", blocked)
	p.waitText(".shelf", "scenario needs meridian up")
	p.checkList()
	p.audit("list")

	p.click("#lag-notice button")
	p.waitText("#scenarios", blocked)
	p.lacks("#lag-notice")
	p.checkList()

	// The nodes share one process, which cannot be paused.
	p.click(fmt.Sprintf(`[data-region=%q] h2 button`, east))
	p.click("#menu button:last-child")
	p.waitText("#menu", "Partition it from its Region")
	if menu := value[string](p, `document.getElementById('menu').textContent`); strings.Contains(menu, "Pause") {
		t.Errorf("a node's menu offers Pause: %s", menu)
	}
}

func TestQuorumLesson(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	p := open(t, address+"/_meridian/?story=quorum-lost", 1366, 768)
	played := func(sentence string) {
		t.Helper()
		p.waitText("#sentence", sentence)
		p.until("the page is played", `state.lesson.at === state.step && state.lesson.waits && !state.coming`)
	}
	played("Your key has its primary")
	p.waitText(logRow(east+"/3"), "ReplicateKey")
	p.click("#next")
	p.click("#guesses button")
	played("Nodes 1 and 2 are down.")
	p.waitText(nodeLabel(east+"/2"), "stopped")

	p.click("#next")
	p.waitText("#progress", "Waiting for us-east-1 to respond to UpdateKeyDescription")
	p.screenshot("waiting")
	played("The request waits")
	p.until("the notice is gone", `!document.getElementById('progress').textContent`)

	p.click("#next")
	played("still decrypts")
	p.click("#next")
	p.click("#stage .main")
	p.waitText("#sentence", "The client retries")
	p.until("the lesson passes", `state.lesson.verdict === 'passed'`)
}

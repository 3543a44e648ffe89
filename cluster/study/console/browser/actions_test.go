//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// The tests in this file check that an action does what its label says.

// injected returns the kinds of the server's faults.
func injected(t *testing.T, address string) string {
	t.Helper()
	var list struct{ Faults []struct{ Kind string } }
	if err := json.Unmarshal(control(t, address, "GET /faults"), &list); err != nil {
		t.Fatal(err)
	}
	var kinds []string
	for _, f := range list.Faults {
		kinds = append(kinds, f.Kind)
	}
	return strings.Join(kinds, " ")
}

// choose opens a menu, and clicks the choice whose name starts with name.
func (p *page) choose(opener, name string) {
	p.Helper()
	p.click(opener)
	item := fmt.Sprintf(`[...document.querySelectorAll('#menu b')].find((e) => e.textContent.startsWith(%q))`, name)
	p.until("the menu offers "+name, item)
	value[bool](p, item+`.click() ?? true`)
}

// doubleClick sends both clicks of a double click. The second waits until settled is true, as a slow one would.
func (p *page) doubleClick(selector, done string) {
	p.Helper()
	click := func(n int) {
		p.until("click "+selector, fmt.Sprintf(`(document.querySelector(%q)?.dispatchEvent(
			new MouseEvent('click', { bubbles: true, cancelable: true, detail: %d })) ?? null) !== null`, selector, n))
	}
	click(1)
	p.until("the first click has had its effect", done)
	click(2)
}

func TestFailAgainFailsTheSameKey(t *testing.T) {
	p, address := openView(t, "/requests")
	var blobs []map[string]any
	var keys []string
	for range 2 {
		var encrypted struct{ CiphertextBlob string }
		keys = append(keys, p.createKey())
		p.kms("Encrypt", map[string]any{"KeyId": keys[len(keys)-1], "Plaintext": "aGk="}, &encrypted)
		blobs = append(blobs, map[string]any{"CiphertextBlob": encrypted.CiphertextBlob})
	}
	p.kms("DisableKey", map[string]any{"KeyId": keys[0]}, nil)
	p.visit("request?id="+p.kmsIn(east, "Decrypt", blobs[0], nil), "Request ")
	p.submit(".again")
	p.waitText("#injected-faults", "key "+keys[0])
	var other struct{ Plaintext string }
	if p.kms("Decrypt", blobs[1], &other); other.Plaintext == "" {
		t.Error("the rule failed another key's Decrypt")
	}

	p.visit("request?id="+p.kmsIn(east, "DescribeKey", map[string]any{"KeyId": "alias/none"}, nil), "Request ")
	p.waitText("#cause", "NotFoundException")
	p.submit(".again")
	p.waitText("#injected-faults", ":alias/none")

	// No rule can select only these.
	p.kms("DescribeKey", map[string]any{"KeyId": "none"}, nil)
	p.post("try", map[string]any{"region": east, "call": "ListKeys", "input": struct{}{}, "accessKey": "AKIAUNKNOWN", "secret": "x"})
	p.visit("requests", "Requests")
	p.waitText("#view tbody tr", "UnrecognizedClientException")
	if n := value[int](p.page, `document.querySelectorAll('#view tbody tr:nth-child(-n+2) .again').length`); n > 0 {
		t.Errorf("%d rules would fail other requests too; the faults are %s", n, injected(t, address))
	}
	p.follow("#view tbody tr", "ListKeys", "Request ")
	p.waitText("#cause", "security token")
}

func TestHealTheLinkHealsOneLink(t *testing.T) {
	p, address := openView(t, "/overview", farRegion)
	control(t, address, nearPartition)
	control(t, address, `POST /faults {"kind": "delay", "latency": "1ms", "a": "eu-west-1", "b": "ap-southeast-2"}`)
	control(t, address, `POST /rules {"effect": "error", "operation": "Sign"}`)
	control(t, address, `PUT /throttle {"profile": "aws"}`)
	p.waitText("#sentence", "us-east-1 and eu-west-1 are partitioned.")
	p.click("#next")
	p.waitText("#sentence", "has a fault: 1 ms delay")
	if got := injected(t, address); got != "delay request throttle" {
		t.Errorf("after Heal the link, the faults are %q", got)
	}
	p.press("h")
	p.waitText("#sentence", "2 faults are injected")
}

func TestTypedTextIsKept(t *testing.T) {
	p, address := openView(t, "/keys")
	key := p.replicatedKey(address)
	p.visit("key?key="+key, "Key mrk-")
	p.fill(`#operation [name=operation]`, "UpdateKeyDescription")
	p.fill(`#operation textarea`, fmt.Sprintf(`{"KeyId": %q, "Description": "typed"}`, key))
	p.fill(`#operation [name=region]`, west)
	p.audit("form")
	p.submit(`#operation button.strong`)
	p.waitText("h1", "Request ")
	p.visit("key?key="+key, "Key mrk-")
	p.waitRegion(west, "typed")

	p.visit("requests", "Requests")
	p.submit(`#add-rule summary`)
	p.fill(`#rule [name=message]`, "typed")
	p.fill(`#rule [name=effect]`, "error")
	p.fill(`#filter [name=operation]`, "CreateKey")
	p.submit(`#filter button`)
	p.waitText(".pager", "1–1 of 1")
	if got := value[string](p.page, `document.querySelector('#rule [name=message]').value`); got != "typed" {
		t.Errorf("the rule's message is %q", got)
	}
}

func TestBackOutOfALessonOffersLeave(t *testing.T) {
	const title = "What is lost when a Region fails?"
	p, address := openView(t, "/requests", farRegion)
	p.follow("nav", "Lessons", "in sync")
	p.pressButton(title)
	p.goToPage(4)
	value[bool](p.page, `history.back() ?? true`)
	p.waitText("h1", "Requests")
	p.waitText("#page", title)
	p.pressButton("Leave")
	p.until("the lesson's faults are gone", `!document.querySelector('#banner')`)
	if got := injected(t, address); got != "" {
		t.Errorf("after Leave, the faults are %q", got)
	}
}

// pressButton clicks the first button whose text starts with label.
func (p *page) pressButton(label string) {
	p.Helper()
	p.until("press "+label, fmt.Sprintf(`((b) => b && (b.click() ?? true))(
		[...document.querySelectorAll('button')].find((b) => b.textContent.startsWith(%q)))`, label))
}

func TestLessonIsVisibleInEveryView(t *testing.T) {
	address := startServer(t, "serve", farRegion)
	p := inspector{open(t, address+regionLossLesson, 1280, 800)}
	p.goToPage(4)
	p.waitText("#injected-faults", "Injected faults (2)")
	if n := value[int](p.page, `document.querySelectorAll('#injected-faults button').length`); n > 0 {
		t.Errorf("%d of the lesson's own faults can be removed", n)
	}
	p.press("h")
	p.screenshot("lesson")

	for _, tab := range [][2]string{{"Editor", "Scenario editor"}, {"Requests", "Requests"}, {"Raft", "Raft nodes"}} {
		p.follow("nav", tab[0], tab[1])
		p.waitText("#running-lesson", "What is lost when a Region fails?")
	}
	p.load(address + "/_meridian/#/nodes")
	p.waitText("#running-lesson", "Leave")
	p.audit("banner")
	if got := injected(t, address); got != "partition stopped" {
		t.Errorf("the lesson's faults are %q", got)
	}
	p.click("#running-lesson button")
	p.until("the lesson and its faults are gone", `!document.querySelector('#running-lesson, #banner')`)
	p.waitText("h1", "Raft nodes")
}

func TestDoubleClickSendsOneRequest(t *testing.T) {
	p, address := openView(t, "/nodes")
	const responded = `/created|accepted|: r1/.test(document.getElementById('notice').textContent)`
	value[bool](p.page, `((send) => (globalThis.sent = [], globalThis.fetch = (url, init) => (sent.push(init?.body ?? ''), send(url, init)), true))(fetch)`)
	wantOne := func(operation string) {
		t.Helper()
		p.until("the page has drawn the second click", `new Promise((drawn) => requestAnimationFrame(() => drawn(true)))`)
		if n := value[int](p.page, fmt.Sprintf(`sent.filter((body) => body.includes(%q)).length`, operation)); n != 1 {
			t.Errorf("the page sent %d %s requests, want one", n, operation)
		}
	}
	p.doubleClick(`#play [aria-label="Create key"] button`, responded)
	wantOne("CreateKey")
	p.until("the key can be replicated", `document.querySelector('#play [aria-label=Replicate] button').ariaDisabled === 'false'`)
	p.doubleClick(`#play [aria-label=Replicate] button`, `document.getElementById('notice').textContent.includes('accepted')`)
	wantOne("ReplicateKey")
	p.kms("ListKeys", map[string]any{}, nil)
	p.visit("requests", "Requests")
	p.doubleClick("#view .again", responded)
	p.waitText("#injected-faults", "rule r1")
	if got := injected(t, address); got != "request" {
		t.Errorf("the faults are %q, want one rule", got)
	}
}

func TestEditorStopsALongScenario(t *testing.T) {
	sizetest.OnRequest(t, "browser SIZE=long")
	p, _ := openView(t, "editor")
	run := func(text string) {
		value[bool](p.page, fmt.Sprintf(`((e) => (e.value = %q, e.dispatchEvent(new Event('input'))))(document.getElementById('source'))`, text))
		p.click("#run")
	}
	run("title t\nrepeat 1000\nwait 1h\nend")
	p.waitText("#result", "Stopped")
	run("title t\nin us-east-1 ListKeys")
	p.waitText("#result", "Passed")
}

func TestAccessCode(t *testing.T) {
	address, dir := startBinary(t, "serve", []string{east}, 1, "--identity", identityFile(t, false))
	url, err := exec.Command(os.Getenv("MERIDIAN_BINARY"), "console", "--data", string(dir)).Output()
	if err != nil {
		t.Fatal(err)
	}

	remote := exec.Command(os.Getenv("MERIDIAN_BINARY"), "--endpoint", strings.Replace(address, "127.0.0.1", "localhost", 1), "console")
	if out, err := remote.CombinedOutput(); err != nil || !strings.Contains(string(out), "code") {
		t.Errorf("--endpoint URL console says nothing of the code (%v): %s", err, out)
	}

	p := launch(t, address+"/_meridian/console/icon.svg", 1280, 800)
	p.expectErrors()
	p.load(address + "/_meridian/#/requests")
	p.waitText("#tell", "requires an access code")
	p.do("enter a code", chromedp.SendKeys("[name=code]", "ключ"+kb.Enter, chromedp.ByQuery))
	p.waitText("#tell", "wrong or has expired")
	p.do("the field stays", chromedp.WaitVisible("[name=code]", chromedp.ByQuery))
	p.screenshot("denied")

	value[string](p, fmt.Sprintf("location.href = %q", strings.TrimSpace(string(url))))
	p.waitText("#view", "No requests")

	ctx, closeTab := chromedp.NewContext(p.ctx)
	defer closeTab()
	if err := chromedp.Run(ctx); err != nil {
		t.Fatal(err)
	}
	tab := &page{T: t, ctx: ctx}
	tab.load(address + "/_meridian/#/overview")
	tab.waitText("#sentence", "The Region is healthy.")
}

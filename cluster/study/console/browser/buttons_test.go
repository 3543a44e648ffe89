//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// The tests in this file check that the buttons for rules and lessons, and the counts, keep their word.

func TestFailAgainLeavesTheListInPlace(t *testing.T) {
	p, _ := openView(t, "/requests?operation=create")
	p.createKey()
	p.waitText("#view tbody", "CreateKey")
	value[bool](p.page, `(globalThis.matchMedia = () => ({ matches: true }), true)`) // a headless browser has no pointer
	const top = `document.querySelector('#view tbody').getBoundingClientRect().top`
	before := value[float64](p.page, top)
	p.click(".again")
	p.waitText("#notice", "r1")
	const polls = `performance.getEntriesByType('resource').filter((r) => r.name.includes('api/faults')).length`
	p.until("the faults were polled twice", fmt.Sprintf("%s > %d", polls, value[int](p.page, polls)+1))
	if after := value[float64](p.page, top); after != before {
		t.Errorf("the list has moved from %v to %v", before, after)
	}
	p.do("point elsewhere", chromedp.MouseEvent("mouseMoved", 1, 1))
	p.waitText("#banner", "rule r1")
}

const farDelay = `POST /faults {"kind": "delay", "latency": "1ms", "a": "eu-west-1", "b": "ap-southeast-2"}`

func TestRaftLessonKeepsTheUsersFaults(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west, farRegion}, 3, "--election-timeout", "3s")
	control(t, address, farDelay)
	p := inspector{open(t, address+"/_meridian/?story=an-entry-is-overwritten", 1280, 800)}
	p.goToPage(0)
	control(t, address, `POST /faults {"kind": "drop", "probability": 0.01, "a": "eu-west-1", "b": "ap-southeast-2"}`)
	value[bool](p.page, `import('/_meridian/console/tell.js').then(({ onward }) => (onward(1), onward(1), onward(1), true))`)
	p.waitText("#stage .main", "Heal all links")
	p.audit("task")
	p.click("#stage .main")
	p.until("the task is done", `state.lesson.at === 4 && state.lesson.waits`)

	// The page before the task was turned at once, so the logs that its sentence describes were never at rest.
	p.click(".back")
	p.click(".back")
	p.waitText("#sentence", "Only the old leader has ReplicateKey")
	p.waitText("#stage", "did not see the logs at that step")

	p.pressButton("Leave")
	p.until("the lesson is left", `!state.lesson.name && !state.leaving`)
	if got := injected(t, address); got != "delay drop" {
		t.Errorf("after the lesson, the faults are %q", got)
	}
}

func TestFailedLessonNamesTheUsersFaults(t *testing.T) {
	p, address := openView(t, "/lessons", farRegion)
	control(t, address, farDelay)
	p.pressButton("What is lost when a Region fails?")
	p.goToPage(0)
	editState(p.page, `state.lesson.steps = [{ text: 'check', got: 'no', hint: 'a busy machine' }]`)
	p.waitText("#own-faults", "delay")
	p.wantNoText("#tell", "busy machine")
}

func TestDelayedRaftLessonRunsOrNamesTheDelay(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	control(t, address, `POST /faults {"kind": "delay", "latency": "300ms", "a": "us-east-1", "b": "eu-west-1"}`)
	p := open(t, address+"/_meridian/?story=an-entry-is-overwritten", 1280, 800)
	p.goToPage(0)
	value[bool](p, `import('/_meridian/console/acts.js').then(({ ask }) => ask('next?part=9', {})).then(() => true)`)
	p.until("the lesson has ended", `!state.lesson.playing`)
	if value[string](p, `state.lesson.verdict`) != "passed" {
		p.waitText("#tell", "This step failed.")
		p.wantNoText("#tell", "busy machine")
		p.waitText("#own-faults", "300ms")
		p.audit("failed-lesson")
	}
}

func TestLessonPageOutlastsTheUsersFault(t *testing.T) {
	address := startServer(t, "serve", farRegion)
	p := open(t, address+"/_meridian/?story=one-region-of-an-envelope-is-down", 1280, 900)
	p.goToPage(0)
	sentence := p.text("#sentence")
	control(t, address, farPartition)
	p.waitText("#injected-faults", "partition")
	p.until("six updates have arrived", "(globalThis.updates ??= new Set()).add(state.beats).size > 6")
	if got := p.text("#sentence"); got != sentence {
		t.Fatalf("the page says %q, want %q", got, sentence)
	}
	p.audit("own-fault")

	// Another tab turns the page, and then starts another lesson.
	elsewhere := func(route string) {
		value[bool](p, fmt.Sprintf(`import('/_meridian/console/acts.js').then(({ ask }) => ask(%q, {})).then(() => true)`, route))
	}
	control(t, address, "POST /heal {}")
	elsewhere("next?part=1")
	p.until("the page follows", `state.lesson.at === 1`)
	if step := value[int](p, `state.step`); step != 1 {
		t.Errorf("this tab shows page %d, want 1", step)
	}
	earlier := value[[]string](p, `Object.keys(state.lesson.names)`)
	elsewhere("play?name=the-same-material-in-two-keys")
	p.until("the other lesson shows its keys", `state.lesson.name.startsWith('the-same') && state.lesson.waits && document.querySelector('.cell')`)
	for _, key := range earlier {
		if value[bool](p, fmt.Sprintf(`Boolean(document.querySelector('[data-key=%q]'))`, key)) {
			t.Errorf("the earlier lesson's key %s is on the map", key)
		}
	}
}

func TestCountsCoverKeysThatAreNotLoaded(t *testing.T) {
	const n, clients = 500, 50
	w, _ := startCluster(t, 1, east, west)
	ids := make([]string, n)
	forAll := func(f func(i int)) {
		var wg sync.WaitGroup
		for client := range clients {
			wg.Go(func() {
				for i := client; i < n; i += clients {
					f(i)
				}
			})
		}
		wg.Wait()
	}
	send := func(operation, input string) {
		r, err := w.Call(t.Context(), world.Call{Region: east, Operation: operation, Input: json.RawMessage(input)})
		if err != nil || r.Code != "" {
			t.Errorf("%s: %v %s", operation, err, r.Text)
		}
	}
	forAll(func(i int) {
		ids[i] = create(t, w)
		send("ReplicateKey", fmt.Sprintf(`{"KeyId": %q, "ReplicaRegion": %q}`, ids[i], west))
	})
	control(t, w.Address(), "POST /converge")
	control(t, w.Address(), nearPartition)
	forAll(func(i int) { send("EnableKeyRotation", fmt.Sprintf(`{"KeyId": %q}`, ids[i])) })

	p := open(t, w.Address()+"/_meridian/#/overview", 1280, 800)
	p.until("the page has loaded", `state.keys.omitted && document.getElementById('sentence').textContent.includes('has not received')`)
	if got, want := p.text("#sentence"), "eu-west-1 has not received updates for 500 keys."; got != want {
		t.Errorf("the headline is %q, want %q", got, want)
	}
	all, _ := json.Marshal(ids)
	value[string](p, fmt.Sprintf(`location.hash = %s.find((id) => !state.keys.rows.some((r) => r.key === id))`, all))
	p.until("the key has loaded", `state.key?.silent && !document.getElementById('key-says').textContent.includes('Loading')`)
	if got, want := p.text("#key-says"), "eu-west-1 has stale state."; got != want {
		t.Errorf("a key that is not loaded says %q, want %q", got, want)
	}
	p.screenshot("key")
}

func TestDeletedReplicasAreNotBehind(t *testing.T) {
	p, address := openView(t, "/keys", farRegion)
	key := p.replicatedKey(address)
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": farRegion}, nil)
	p.kms("CreateAlias", map[string]any{"AliasName": "alias/orders", "TargetKeyId": key}, nil)
	control(t, address, "POST /converge")
	for region, days := range map[string]int{west: 7, farRegion: 9} {
		p.kmsIn(region, "ScheduleKeyDeletion", map[string]any{"KeyId": key, "PendingWindowInDays": days}, nil)
	}
	control(t, address, `POST /clock/advance {"by": "10d"}`)
	control(t, address, "POST /converge")
	p.visit("key?key="+key, "alias/orders")
	p.waitRegion(west, "Deleted")
	p.wantNoText("#key-status", "behind")

	p.visit("keys?key=key+"+key[4:8], "Keys") // as the Raft page names it
	p.waitText("#view", key)
}

func TestWrongAndExpiredCodes(t *testing.T) {
	address, dir := startBinary(t, "serve", []string{east}, 1, "--identity", identityFile(t, false))
	meridian := func(args ...string) string {
		out, err := exec.Command(os.Getenv("MERIDIAN_BINARY"), args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.TrimSpace(string(out))
	}
	if advice := meridian("console", "--endpoint", address); !strings.Contains(advice, "meridian console --data "+string(dir)) {
		t.Errorf("the advice does not name the command that prints the code: %s", advice)
	}
	url := meridian("console", "--data", string(dir))
	_, code, _ := strings.Cut(url, "#code=")
	p := launch(t, url, 1280, 800)
	p.expectErrors()
	p.until("the code is kept", `localStorage.getItem('code')`)

	p.load(address + "/_meridian/#code=wrong")
	p.until("the page has an answer", `document.querySelector('.regions, #sign-in')`)
	if got := value[string](p, `localStorage.getItem('code')`); got != code {
		t.Fatalf("the browser keeps the code %q", got)
	}

	p.waitText("#sentence", "The Region is healthy.")
	if err := os.Remove(dir.ConsoleCode()); err != nil {
		t.Fatal(err)
	}
	p.waitText("#sign-in", "Access code")
	p.do("enter a new code", chromedp.SendKeys("[name=code]", meridian("console", "--data", string(dir))+"\r", chromedp.ByQuery))
	p.waitText("#sentence", "The Region is healthy.")
}

func TestSmallStatements(t *testing.T) {
	p, address := openView(t, "/keys")
	spans := value[[]string](p.page, `import('/_meridian/console/state.js').then(({ span }) => [7199e3, 7200e3].map(span))`)
	if spans[0] != spans[1] {
		t.Errorf("two hours are written as %q", spans)
	}

	control(t, address, `POST /faults {"kind": "partition", "a": "us-east-1/1", "b": "eu-west-1", "oneWay": true}`)
	p.visit("overview", "partition towards")
	p.wantNoText(".map li p", "partial")
	control(t, address, "POST /heal {}")

	keys := []string{p.createKey(), p.createKey()}
	p.visit("nodes", "Raft")
	const choice = `#play [aria-label=Key]`
	p.until("both keys are offered", fmt.Sprintf(`document.querySelector(%q)?.options.length === 2`, choice))
	p.fill(choice, keys[0])
	p.waitText("#play .key", "primary in")
	p.load(address + "/_meridian/#/nodes")
	p.waitText("#play .key", "primary in")
	if got := value[string](p.page, fmt.Sprintf(`document.querySelector(%q).value`, choice)); got != keys[0] {
		t.Errorf("after a reload, the key is %s, want %s", got, keys[0])
	}
}

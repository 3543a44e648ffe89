//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
)

const (
	farRegion    = "ap-southeast-2"
	farPartition = `POST /partitions {"regions": ["us-east-1", "ap-southeast-2"]}`
)

// kmsIn sends a KMS request to a Region, and returns the request's ID.
func (ins inspector) kmsIn(region, operation string, in map[string]any, out any) string {
	ins.Helper()
	exchange := struct {
		Output    any
		RequestID string
	}{Output: out}
	text := ins.post("try", map[string]any{"region": region, "call": operation, "input": in})
	if err := json.Unmarshal(text, &exchange); err != nil {
		ins.Fatal(err)
	}
	return exchange.RequestID
}

func TestNavigationKeysLeaveFaultsAlone(t *testing.T) {
	address := startServer(t, "serve", farRegion)
	p := open(t, address+"/_meridian/#/overview", 1280, 900)
	control(t, address, farPartition)
	control(t, address, `POST /rules {"effect": "error", "operation": "Sign"}`)
	navigate := func(where string) {
		p.press(kb.ArrowRight, kb.ArrowLeft, kb.ArrowDown, kb.ArrowUp, kb.End, kb.Home, kb.PageDown, kb.PageUp)
		p.press("[", "]", "n", "/", "1", kb.Tab, kb.Escape)
		p.until("the lesson is left", `!state.lesson.name && !state.leaving`)
		var left struct{ Faults []json.RawMessage }
		if err := json.Unmarshal(control(t, address, "GET /faults"), &left); err != nil || len(left.Faults) != 2 {
			t.Fatalf("%s, the keys left the faults %s (%v)", where, left.Faults, err)
		}
	}
	p.waitText("#next", "Heal")
	navigate("in the overview")
	p.load(address + "/_meridian/#/requests")
	p.waitText("#banner", "partition")
	p.until("its state can be read", exposeState)
	navigate("in the inspector")
	p.load(address + "/_meridian/?story=one-region-of-an-envelope-is-down")
	p.until("its state can be read", exposeState)
	p.until("the lesson waits", `state.lesson.waits && !state.coming`)
	navigate("in a lesson")
	p.waitText("#sentence", "partitioned") // not the failure of the step that Escape interrupted
}

func TestRegionThatIsDownKeepsItsKeys(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/overview", 1280, 900)}
	for region, alias := range map[string]string{east: "alias/here", west: "alias/there"} {
		var created struct{ KeyMetadata struct{ KeyID string } }
		p.kmsIn(region, "CreateKey", map[string]any{}, &created)
		p.kmsIn(region, "CreateAlias", map[string]any{"AliasName": alias, "TargetKeyId": created.KeyMetadata.KeyID}, nil)
	}
	p.waitText(`[data-cell="us-east-1 here"]`, "single-Region")
	p.waitText(`[data-cell="eu-west-1 there"]`, "single-Region")
	control(t, address, "POST /regions/us-east-1/stop {}")
	p.until("the Region is down", `state.keys.silent.length > 0`)

	p = inspector{open(t, address+"/_meridian/#/overview", 1280, 900)}
	p.waitText(`[data-cell="eu-west-1 there"]`, "single-Region")
	cells := value[[]string](p.page, `[...document.querySelectorAll('.cell')]
		.map((e) => e.dataset.cell + ': ' + e.textContent)`)
	want := []string{
		"us-east-1 here: last known: single-Region", "eu-west-1 here: ",
		"us-east-1 there: ", "eu-west-1 there: single-Region",
	}
	if !slices.Equal(cells, want) {
		t.Errorf("the cells are %q, want %q", cells, want)
	}
	p.audit("down")

	p.visit("key?key="+value[string](p.page, `document.querySelector('.cell').dataset.key`), "alias/here")
	p.waitRegion(east, "last known")
	p.waitRegion(east, "Enabled")
	p.audit("key")
}

func TestKeyPageFitsTwoScreens(t *testing.T) {
	address := startServer(t, "serve", farRegion)
	p := inspector{open(t, address+"/_meridian/#/keys", 1280, 900)}
	key := p.createKey()
	p.kms("CreateAlias", map[string]any{"AliasName": "alias/orders", "TargetKeyId": key}, nil)
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	p.visit("key?key="+key, "alias/orders")
	p.waitRegion(west, "Enabled")
	p.kmsIn(west, "DisableKey", map[string]any{"KeyId": key}, nil)
	control(t, address, farPartition)
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": farRegion}, nil)
	p.waitText("#key-status", "A replica is on its way to "+farRegion)
	p.waitText("#key-history", "us-east-1: ReplicateKey to "+farRegion)
	p.waitText("#key-history", "eu-west-1: DisableKey; now Disabled")

	marked := value[[]string](p.page, `[...document.querySelectorAll('#properties [scope=row]:has(.sign)')]
		.map((e) => e.lastChild.textContent)`)
	if !slices.Contains(marked, "Key state") || !slices.Contains(marked, "Aliases") || slices.Contains(marked, "Key spec") {
		t.Errorf("the rows marked as different are %q", marked)
	}
	if height := value[int](p.page, `document.documentElement.scrollHeight`); height > 2*900 {
		t.Errorf("the page is %d pixels tall", height)
	}
	if history := value[string](p.page, `document.getElementById('key-history').textContent`); strings.Contains(history, "RecordAccepted") {
		t.Errorf("the history shows internal events: %s", history)
	}
	p.audit("key")
	p.follow("#key-history", "internal", "Event log")
	p.waitText("#view", "RecordAccepted")
}

func TestDecryptWithoutTheReplicaIsExplained(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/requests", 1280, 900)}
	key := p.createKey()
	var encrypted struct{ CiphertextBlob string }
	p.kms("Encrypt", map[string]any{"KeyId": key, "Plaintext": "aGVsbG8="}, &encrypted)
	id := p.kmsIn(west, "Decrypt", map[string]any{"CiphertextBlob": encrypted.CiphertextBlob}, nil)
	p.until("three requests are listed", `document.querySelectorAll('[data-label=Key]').length === 3`)
	keys := value[[]string](p.page, `[...document.querySelectorAll('[data-label=Key]')].map((e) => e.textContent)`)
	if want := slices.Repeat([]string{key[:12]}, 3); !slices.Equal(keys, want) {
		t.Fatalf("the requests have the keys %q, want %q", keys, want)
	}
	p.visit("request?id="+id, "Request ")
	p.waitText("#view", "Audit record")
	p.waitText("#cause", "The ciphertext names the key "+key+". Key "+key+" was in us-east-1, but the request was for eu-west-1")
	p.audit("decrypt")
}

func TestFaultsHaveTheirTrueTimes(t *testing.T) {
	address := startServer(t, "serve", farRegion)
	control(t, address, farPartition)
	control(t, address, `POST /rules {"effect": "error", "region": "us-east-1", "operation": "Sign"}`)
	injected := time.Now()
	control(t, address, `POST /clock/advance {"by": "1h"}`) // the page must not apply it to earlier faults

	p := open(t, address+"/_meridian/#/overview", 1280, 900)
	p.waitText(".history", "is partitioned")
	begun := value[[]int64](p, `state.lines.filter((l) => l.kind === 'broken').map((l) => l.t)`)
	if len(begun) != 2 || slices.Max(begun) > injected.UnixMilli() {
		t.Fatalf("faults began at %d, want the partition and the rule by %d", begun, injected.UnixMilli())
	}
	p.waitText(".history", "Fault rule r1")
	lanes := value[[]string](p, `[...document.querySelectorAll('.picture li')].filter((lane) => {
		const { top, bottom } = lane.getBoundingClientRect(), middle = (top + bottom) / 2;
		const boxes = [...document.querySelectorAll('.span .hatch')].map((e) => e.getBoundingClientRect());
		return boxes.some((box) => box.top < middle && middle < box.bottom);
	}).map((lane) => lane.textContent)`)
	if want := []string{east, farRegion}; !slices.Equal(lanes, want) {
		t.Errorf("the hatching covers %q, want %q", lanes, want)
	}
	p.audit("faults")
}

func TestDiagramDrawsTheWaitAndOneLostRecord(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/requests", 1280, 900)}
	key := p.createKey()
	control(t, address, `POST /partitions {"regions": ["us-east-1", "eu-west-1"]}`)
	control(t, address, `POST /rules {"effect": "latency", "latency": "1s", "operation": "ReplicateKey"}`)
	id := p.kmsIn(east, "ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	p.visit("request?id="+id, "Request ")
	p.waitText(".diagram .lost", "key record 1.1")
	if arrows := value[int](p.page, `document.querySelectorAll('.diagram .message').length`); arrows != 1 {
		t.Errorf("one record is drawn as %d arrows", arrows)
	}
	text := value[string](p.page, `[...document.querySelectorAll('.diagram text')].map((e) => e.textContent).join('\n')`)
	_, afterWait, waited := strings.Cut(text, "\nWaited ")
	_, commitTime, _ := strings.Cut(afterWait, "\n+")
	var seconds float64
	if _, err := fmt.Sscanf(commitTime, "%g s", &seconds); err != nil || !waited || seconds < 1 {
		t.Errorf("want a wait, and then a commit after at least a second:\n%s", text)
	}
	p.audit("wait")
}

//go:build browser

package browser

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

const (
	asCommands = "Copy as commands"
	asScenario = "Copy as a scenario"
	noneIsBusy = `!state.deed?.pending && !state.clicks?.some((c) => c.pending)`
)

func cellOf(region, key string) string {
	return fmt.Sprintf(`[data-cell^="%s "][data-key=%q]`, region, key)
}

// tryCopy presses one of the buttons after "Your actions", and returns what it has copied, or else why it has not.
func (p *page) tryCopy(label string) (text, rejection string) {
	p.Helper()
	p.until("the last action has ended", noneIsBusy)
	value[bool](p, `(globalThis.copied = '', navigator.clipboard.writeText = (text) => { globalThis.copied = text; }, true)`)
	p.until("an earlier result has faded", `!/Copied|Not copied/.test(document.querySelector('.deeds').textContent)`)
	p.pressButton(label)
	p.until("the button has a result", `/Copied|Not copied/.test(document.querySelector('.deeds').textContent)`)
	if text = value[string](p, `globalThis.copied`); text != "" {
		return text, ""
	}
	p.waitText("#not-copied", "Nothing was copied.")
	return "", p.text("#not-copied")
}

// runCopies runs both copies of the session on its own cluster, and returns the scenario or the refusal.
func (p *page) runCopies(address string) (scenarioText, rejection string) {
	p.Helper()
	if scenarioText, rejection = p.tryCopy(asScenario); rejection != "" {
		return "", rejection
	}
	commands, rejection := p.tryCopy(asCommands)
	if rejection != "" {
		return "", rejection
	}
	p.Logf("the scenario:\n%s", scenarioText)
	paste(p.T, "set -e\ncat >s.txt <<'END'\n"+scenarioText+"END\nmeridian scenario run s.txt")
	if !strings.Contains(commands, address) {
		p.Fatalf("the commands do not name their server:\n%s", commands)
	}
	if _, err := exec.LookPath("aws"); err != nil {
		p.Skip("the commands need the AWS CLI")
	}
	paste(p.T, commands)
	return scenarioText, ""
}

func (p *page) wantCopiesRun(address string) (scenarioText string) {
	p.Helper()
	scenarioText, rejection := p.runCopies(address)
	if rejection != "" {
		p.Fatal(rejection)
	}
	return scenarioText
}

// paste feeds text to a shell in an empty directory, which has no credentials and knows of no server.
func paste(t *testing.T, text string) {
	t.Helper()
	work := t.TempDir()
	if err := os.Symlink(os.Getenv("MERIDIAN_BINARY"), filepath.Join(work, "meridian")); err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "timeout", "900", "bash")
	shell.Stdin = strings.NewReader(text)
	shell.Dir = work
	shell.Env = []string{
		"HOME=" + work,
		"PATH=" + work + string(os.PathListSeparator) + os.Getenv("PATH"),
		// A script that fails to set up the AWS CLI must still reach no other host.
		"AWS_ENDPOINT_URL=http://127.0.0.1:1",
		"AWS_EC2_METADATA_DISABLED=true",
	}
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s\nprinted:\n%s", err, text, out)
	}
}

func (p *page) createKeyOnTheMap() (key string) {
	p.Helper()
	p.choose(".keys .below button", "In "+east)
	p.until("the key is created", `state.deed?.output?.KeyMetadata`)
	return value[string](p, `state.deed.output.KeyMetadata.KeyId`)
}

func TestCopiesRepeatTheSession(t *testing.T) {
	p, address := openView(t, "/overview")
	deleted := p.replicatedKey(address)
	p.kmsIn(west, "ScheduleKeyDeletion", map[string]any{"KeyId": deleted}, nil)
	p.choose(cellOf(east, deleted)+" .bead", "Disable it")
	p.waitText(cellOf(east, deleted), "Disabled")

	key := p.createKeyOnTheMap()
	p.click(cellOf(west, key) + " .here")
	p.waitText(cellOf(west, key)+" .bead", "replica")
	control(t, address, "POST /converge")
	p.click(link("Partition"))
	p.waitText("#sentence", "are partitioned")
	p.choose(cellOf(west, key)+" .bead", "Make it the primary")
	p.waitText(cellOf(east, key), "Updating")
	p.click("#injected-faults button")
	p.waitText(cellOf(west, key), "primary")
	control(t, address, "POST /converge")

	scenarioText := p.wantCopiesRun(address)
	for _, want := range []string{"partition us-east-1 eu-west-1", "wait until eu-west-1 $k2 is Enabled PRIMARY"} {
		if !strings.Contains(scenarioText, want) {
			t.Errorf("the scenario lacks %q", want)
		}
	}
	paste(t, fmt.Sprintf("cat >s.txt <<'END'\n%sEND\nAWS_ENDPOINT_URL=%s meridian scenario run s.txt --world cluster", scenarioText, address))
	p.until("three keys have moved to eu-west-1", `state.keys.rows.filter((r) => r.primary === 'eu-west-1').length === 3`)
}

func TestCopiesOfSessionsWithNodeFaults(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	p := inspector{open(t, address+"/_meridian/#/overview", 1280, 800)}
	key := p.replicatedKey(address)
	p.choose(`[data-region=us-east-1] h2 button`, "Kill all its nodes")
	p.waitText("#sentence", "us-east-1 is unavailable")
	p.choose(cellOf(west, key)+" .bead", "Disable it")
	p.waitText(cellOf(west, key), "Disabled")
	p.pressButton("Start us-east-1")
	p.waitText("#sentence", "All Regions are in sync.")
	if scenarioText := p.wantCopiesRun(address); !strings.Contains(scenarioText, "in us-east-1 CreateKey") {
		t.Error("the copy does not create the key in its primary Region")
	}

	p.pressButton("Clear")
	control(t, address, `POST /faults {"kind": "partition", "a": "us-east-1/leader,us-east-1/follower", "b": "eu-west-1"}`)
	p.until("the page shows both faults", `state.status.faults.length === 2`)
	p.choose(cellOf(east, key)+" .bead", "Rotate")
	p.until("the rotation has begun", `state.deed?.output && `+noneIsBusy)
	p.click(link("Heal"))
	p.waitText("#sentence", "All Regions are in sync.")
	scenarioText := p.wantCopiesRun(address)
	if heals := scenarioText[strings.Index(scenarioText, "heal "):strings.LastIndex(scenarioText, "heal ")]; strings.Contains(heals, "wait") {
		t.Error("the copy waits between the heals of one click")
	}
}

func TestCopyNamesAChangeThatTheMapDidNotMake(t *testing.T) {
	p, _ := openView(t, "/overview")
	key := p.createKeyOnTheMap()
	p.click(cellOf(west, key) + " .here")
	p.waitText(cellOf(west, key)+" .bead", "replica")
	p.kmsIn(west, "ScheduleKeyDeletion", map[string]any{"KeyId": key}, nil)
	if text, rejection := p.tryCopy(asCommands); !strings.Contains(rejection, west+" "+key+" is PendingDeletion") {
		t.Fatalf("the refusal is %q, and the copy:\n%s", rejection, text)
	}
	p.audit("refused")

	p.pressButton("Clear")
	p.choose(cellOf(east, key)+" .bead", "Disable it")
	p.waitText(cellOf(east, key), "Disabled")
	if _, rejection := p.tryCopy(asScenario); rejection != "" {
		t.Errorf("after Clear: %s", rejection)
	}
}

// pressAtRandom evaluates to whether it has pressed a button: in the menu if one is open, and otherwise on the map, where
// a key's buttons are the likeliest. Its arguments are two numbers from 0 to 1.
const pressAtRandom = `((where, which) => {
	const all = (selector) => [...document.querySelectorAll(selector)];
	const groups = [all('.cell button'), all('.cell button'), all('.cell button'), all('.map button'), all('.regions button, #next')];
	const buttons = state.menu ? all('#menu button') : groups[Math.floor(where * groups.length)];
	return Boolean(buttons.length) && (buttons[Math.floor(which * buttons.length)].click() ?? true);
})(%v, %v)`

func TestRandomSessionsOnTheMap(t *testing.T) {
	const clicks = 8
	sessions := sizetest.Budget(t, 2)
	address, _ := startBinary(t, "up", []string{east, west, farRegion}, 3)
	p := inspector{open(t, address+"/_meridian/#/overview", 1280, 800)}
	rejected := 0
	for seed := range uint64(sessions) {
		random := rand.New(rand.NewPCG(seed, 0))
		key := p.createKeyOnTheMap()
		value[bool](p.page, fmt.Sprintf(`import('/_meridian/console/state.js').then(({ draw }) => draw({ find: %q }) ?? true)`, key))
		p.until("only the new key is shown", fmt.Sprintf(`document.querySelector('.cell')?.dataset.key === %q`, key))
		for value[int](p.page, `state.clicks.length`) < clicks {
			value[bool](p.page, fmt.Sprintf(pressAtRandom, random.Float64(), random.Float64()))
			p.until("the action has ended", noneIsBusy)
			value[bool](p.page, `new Promise((drawn) => setTimeout(() => requestAnimationFrame(() => drawn(true)), state.menu ? 0 : 1000))`)
		}
		if _, rejection := p.runCopies(address); rejection != "" {
			t.Logf("seed %d: %s", seed, rejection)
			rejected++
		}
		paste(t, "meridian --endpoint "+address+" heal --all")
		p.waitText("#sentence", "All Regions are in sync.")
		p.pressButton("Clear")
		value[bool](p.page, `(state.deed = null, true)`)
	}
	t.Logf("%d of %d sessions were refused", rejected, sessions)
}

//go:build browser

package browser

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/google/go-cmp/cmp"
)

func playButton(label string) string { return fmt.Sprintf(`#play [aria-label=%q] button`, label) }

// namedArrows describes each labeled arrow by the cell that is drawn left of its dot, and the one that it points at.
func (ins inspector) namedArrows() []string {
	ins.Helper()
	return value[[]string](ins.page, `[...document.querySelectorAll('#logs .canvas .arrow.named')].map((arrow) => {
		const shaft = arrow.querySelector('.shaft');
		const at = (length) => shaft.getPointAtLength(length).matrixTransform(shaft.getScreenCTM());
		const cellAt = (x, y) => [...document.querySelectorAll('#logs .log .entry')].find((cell) => {
			const box = cell.getBoundingClientRect();
			return box.left < x && x < box.right && box.top < y && y < box.bottom;
		});
		const start = at(0), end = at(shaft.getTotalLength());
		const from = cellAt(start.x - 5, start.y), to = cellAt(end.x, end.y + 15 * Math.sign(end.y - start.y));
		const name = (cell) => cell?.lastChild.firstChild.textContent;
		return [from?.parentElement.dataset.node + ' ' + name(from), arrow.querySelector('text').textContent, name(to)].join(' > ');
	})`)
}

func (ins inspector) waitForArrow(want string) {
	ins.Helper()
	ins.until("all messages are delivered", `!document.querySelector('#logs .sheet .pending')`)
	if arrows := ins.namedArrows(); !slices.Contains(arrows, want) {
		ins.Errorf("arrows:\n%s\nwant among them:\n%s", strings.Join(arrows, "\n"), want)
	}
}

func TestPlayOnRaftPage(t *testing.T) {
	// The long timeout keeps a busy machine from causing elections of its own.
	address, _ := startBinary(t, "up", []string{east, west}, 3, "--election-timeout", "3s")
	p := inspector{open(t, address+"/_meridian/#/nodes", 1366, 900)}
	p.click(playButton("Replicate"))
	p.waitText("#notice", "create a key first")

	p.playOneKey(p.click)
	byKeyboard := func(selector string) {
		p.tab(selector)
		p.press(kb.Enter)
	}
	p.playOneKey(byKeyboard)
	p.audit("played")
	p.commitInSlowMotion(address)
}

// playOneKey creates and replicates a key, kills the leader, moves the primary, and starts the killed node.
func (ins inspector) playOneKey(press func(selector string)) {
	press(playButton("Create key"))
	ins.waitText("#notice", "created key")
	ins.until("the key is only in "+east, fmt.Sprintf(
		`document.querySelector('#play .key > span').textContent === 'primary in %s'`, east,
	))
	key := value[string](ins.page, `document.querySelector('#play .key select').selectedOptions[0].text`)
	old := ins.drawnLeader()
	ins.waitText(logRow(old), "CreateKey"+key)

	press(playButton("Replicate"))
	ins.waitText("#notice", "Replicate to "+west+": accepted")
	ins.waitText(logRow(west+"/1"), "replica is Enabled"+key)
	ins.waitForArrow(old + " ReplicateKey > NATS: key material > replica is Enabled")

	press(fmt.Sprintf(`#logs [aria-label="Kill %s"]`, old))
	ins.waitText(nodeLabel(old), "stopped")
	successor := ins.drawnLeader()
	ins.waitText(caption(east), "leads in term")
	ins.waitForArrow(old + " ReplicateKey > NATS: key material > replica is Enabled")

	press(playButton("Move primary"))
	ins.waitText("#notice", "Move primary to "+west+": accepted")
	ins.waitText(logRow(successor), "is no longer Updating"+key)
	ins.waitText("#play .key", "replica in "+east+", primary in "+west)
	ins.waitForArrow(successor + " UpdatePrimaryRegion > NATS: key record > replica is Updating")

	press(fmt.Sprintf(`#logs [aria-label="Start %s"]`, old))
	ins.waitText(logRow(old), "is no longer Updating"+key)
}

// commitInSlowMotion checks the stages of a new entry. A busy machine may miss the first, in which it is appended.
func (ins inspector) commitInSlowMotion(address string) {
	ins.tab("#play .slow input")
	ins.press(" ")
	ins.waitText("#notice", "Slow motion: on")
	ins.waitText("#banner", fmt.Sprintf("delay %s <-> %[1]s latency 200ms", east))
	leader := ins.drawnLeader()
	ins.waitText(nodeLabel(leader), "Isolate")

	value[bool](ins.page, fmt.Sprintf(`(() => {
		const row = document.querySelector(%q), end = Number(row.lastChild.dataset.index);
		globalThis.stages = new Set();
		new MutationObserver(() => {
			const cell = [...row.querySelectorAll('.named')].find((e) => e.dataset.index > end);
			if (cell && cell.dataset.stage !== 'appended') stages.add(cell.dataset.stage);
		}).observe(row, { subtree: true, childList: true, attributes: true });
		return true;
	})()`, logRow(leader)))
	ins.click(playButton("Create key"))
	ins.until("the entry is applied", `stages.has('applied')`)
	if diff := cmp.Diff([]string{"committed", "applied"}, value[[]string](ins.page, `[...stages]`)); diff != "" {
		ins.Errorf("stages of the entry (-want +got):\n%s", diff)
	}

	ins.click("#play .slow input")
	ins.waitText("#notice", "Slow motion: off")
	if faults := string(control(ins.T, address, "GET /faults")); strings.Contains(faults, "delay") {
		ins.Errorf("a delay remains: %s", faults)
	}
}

// clippedLabels evaluates to the visible labels that are partly scrolled out of view, or overflow their cell.
const clippedLabels = `[...document.querySelectorAll('#logs .canvas :is(.entry > span, .index, text)')].filter((label) => {
	const box = label.getBoundingClientRect();
	const inside = (other) => other.left <= box.left && box.right <= other.right + 1 && box.bottom <= other.bottom + 1;
	const frames = [label.closest('.scroll'), label.closest('.entry')].filter(Boolean);
	const visible = label.textContent && getComputedStyle(label).opacity !== '0';
	return visible && !frames.every((frame) => inside(frame.getBoundingClientRect()));
}).map((label) => label.textContent)`

// blankCells evaluates to the indexes of the cells that have more than a sliver in view, but no visible text.
const blankCells = `[...document.querySelectorAll('#logs .canvas .entry')].filter((cell) => {
	const box = cell.getBoundingClientRect(), view = cell.closest('.scroll').getBoundingClientRect();
	const inView = Math.min(box.right, view.right) - Math.max(box.left, view.left);
	const labeled = [...cell.children].some((label) => getComputedStyle(label).opacity !== '0');
	return inView > 30 && !labeled && !cell.dataset.short;
}).map((cell) => cell.dataset.index)`

func TestPictureOfRotatedKeyAndLaterLesson(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/nodes", 1366, 768)}
	key := p.createKey()
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	control(t, address, "POST /converge")
	p.kms("RotateKeyOnDemand", map[string]any{"KeyId": key}, nil)
	control(t, address, "POST /converge")
	p.waitText("#logs .canvas svg", "NATS: key record and key material")
	if value[bool](p.page, `document.getElementById('view').textContent.includes('Pause')`) {
		t.Error("Pause is offered, although the nodes share a process")
	}
	for _, width := range []int64{390, 700, 1366} {
		p.do("resize", chromedp.EmulateViewport(width, 768))
		p.until(fmt.Sprintf("no label is cut at %d pixels", width), clippedLabels+".length === 0")
		p.until(fmt.Sprintf("no cell is blank at %d pixels", width), blankCells+".length === 0")
	}

	const replicate = `[...document.querySelectorAll('#logs .entry')].find((e) => e.textContent.includes('ReplicateKey'))`
	entry := "entry " + value[string](p.page, replicate+".dataset.index")
	p.follow("#logs", "ReplicateKey", strings.Replace(entry, "e", "E", 1)+" of "+east)
	for _, view := range [][2]string{{"Event log", "Event log"}, {"Replication", "Replication messages"}} {
		p.follow("nav", view[0], view[1])
		p.waitText("#view", east+" "+entry)
	}

	p.load(address + "/_meridian/?story=one-replicate-key")
	p.waitText(caption(east), "has applied CreateKey")
	p.waitText(logRow(west+"/1"), "replica is Enabledearlier key "+key[len("mrk-"):][:4])
	p.waitText(caption(west), "Node 1 leads in term")
	const current = `[...document.querySelectorAll('#logs .canvas :is(.arrow, .named:not(.earlier) > span)')]
		.map((e) => e.firstChild.textContent)`
	if diff := cmp.Diff([]string{"CreateKey"}, value[[]string](p.page, current)); diff != "" {
		t.Errorf("arrows and cells that are not faded (-want +got):\n%s", diff)
	}
	p.audit("faded")
}

func TestMoveOfAnOldKey(t *testing.T) {
	// This profile has a delay of its own for the proposal, so the one that is set below holds up only the offer.
	address, _ := startBinary(t, "serve", []string{east, west}, 1, "--lag", "aws-like")
	p := inspector{open(t, address+"/_meridian/#/keys", 1366, 768)}
	key := p.createKey()
	const reportedEntries = 32
	for range reportedEntries + 2 {
		p.kms("CreateKey", map[string]any{}, nil)
	}
	p.visit("nodes", "Raft nodes")
	p.waitText("#play .key", "key "+key[len("mrk-"):][:4]+"primary in "+east)

	control(t, address, `POST /faults {"kind": "partition", "a": "us-east-1", "b": "eu-west-1"}`)
	p.waitText("#logs .partition.severs", "partition between "+east+" and "+west)
	p.audit("partition")
	control(t, address, "POST /heal {}")
	p.until("the partition is gone", `!document.querySelector('#logs .partition')`)

	p.click(playButton("Replicate"))
	p.waitText("#notice", "accepted")
	control(t, address, "POST /converge")
	control(t, address, `PUT /lag {"class": "primary", "latency": "1h"}`)
	p.click(playButton("Move primary"))
	p.waitText(caption(west), "key record from "+east+" that offers the primary role")
	p.waitText(caption(west), "both keys are replicas")
	p.waitText("#play .key", "replica in "+east)
	p.click(playButton("Move primary"))
	p.waitText("#notice", "the primary is still moving")

	control(t, address, `POST /replication/pause {"region": "us-east-1"}`)
	p.waitText("#logs .undelivered", "not sent yet")
}

//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
	admin "github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

func caption(region string) string { return fmt.Sprintf(`#logs [data-region=%q] .caption`, region) }

func nodeLabel(node string) string { return fmt.Sprintf(`#logs .node[data-node=%q]`, node) }

func logRow(node string) string { return fmt.Sprintf(`#logs .log[data-node=%q]`, node) }

// drawnLeader waits until the picture shows a leader of the first Region, and returns its name.
func (ins inspector) drawnLeader() string {
	ins.Helper()
	leader := fmt.Sprintf(`document.querySelector('#logs [data-region=%q] .leads')?.dataset.node`, east)
	ins.until("a leader is drawn", leader)
	return value[string](ins.page, leader)
}

// drawnEntry is what a cell shows. Name is set only for a request.
type drawnEntry struct {
	Index, Term uint64
	Stage, Name string
}

// reportedLog reads a node's log from the node itself, without the console.
func reportedLog(t *testing.T, data layout.Dir, name string) (entries []drawnEntry) {
	t.Helper()
	node, err := admin.Connect(nil, data, name)
	if err != nil {
		t.Fatal(err)
	}
	tail, err := node.RaftTail(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range tail.Entries {
		stage := "committed"
		if e.Index > tail.Commit {
			stage = "appended"
		} else if e.Kind == "record" && e.Index <= tail.Applied {
			stage = "applied"
		}
		entries = append(entries, drawnEntry{e.Index, e.Term, stage, e.KMSOperation})
	}
	return entries
}

// compareLogs waits until the cells of the first Region equal its nodes' logs.
func (ins inspector) compareLogs(data layout.Dir) {
	ins.Helper()
	const cells = `[...document.querySelectorAll('%s .entry:not([data-stage=truncated])')].map((e) => ({
		index: Number(e.dataset.index), term: Number(e.firstChild.textContent), stage: e.dataset.stage,
		name: e.matches('.named') ? e.lastChild.firstChild.textContent.split(' ')[0] : '',
	}))`
	deadline := time.Now().Add(waitTimeout)
	for _, node := range []string{east + "/1", east + "/2", east + "/3"} {
		for {
			diff := cmp.Diff(reportedLog(ins.T, data, node), value[[]drawnEntry](ins.page, fmt.Sprintf(cells, logRow(node))))
			if diff == "" {
				break
			}
			if time.Now().After(deadline) {
				ins.Fatalf("log of %s (-reported +drawn):\n%s", node, diff)
			}
			value[bool](ins.page, `new Promise((done) => setTimeout(done, 200, true))`)
		}
	}
}

func TestCellsMatchLogsWhileEntryIsOverwritten(t *testing.T) {
	// The lesson's request must reach the leader within one election timeout, also on a busy machine.
	address, data := startBinary(t, "up", []string{east, west}, 3, "--election-timeout", "3s")
	p := inspector{open(t, address+"/_meridian/?story=an-entry-is-overwritten", 1366, 768)}
	p.until("the first page is played", `state.lesson.waits && !state.coming`)
	p.compareLogs(data)
	old := p.drawnLeader()

	p.click("#next")
	p.click("#guesses button")
	p.waitText(logRow(old)+" .doomed.named", "ReplicateKey")
	p.waitText(caption(east), "will be lost")
	p.compareLogs(data)
	if p.drawnLeader() == old {
		t.Errorf("%s is still drawn as the leader", old)
	}
	p.submit(logRow(old) + " .doomed.named")
	p.waitText("#logs .selection", "It will be overwritten.")
	p.waitText("#logs .symbols", "Raft’s own")
	p.audit("doomed")

	p.click("#next")
	p.click("#stage .main")
	p.waitText("#sentence", "The entry is overwritten.")
	p.waitText(logRow(old)+" .replaced.election", "new leader")
	p.waitText(logRow(old)+" .replaced small", "overwrote")
	p.waitText(logRow(old)+" .replaced s", "ReplicateKey of term")
	p.compareLogs(data)

	p.click(".go button") // Back
	p.waitText("#sentence", "Your turn")
	p.click(".go button")
	p.waitText(caption(east), "will be lost")

	p.load(address + "/_meridian/#/nodes")
	p.waitText(caption(east), "a new leader overwrote it")
	p.dark(true)
	p.audit("overwritten")
}

func TestStaleNodeLosesTheElection(t *testing.T) {
	sizetest.OnRequest(t, "browser SIZE=long")
	address, data := startBinary(t, "up", []string{east, west}, 3)
	p := inspector{open(t, address+"/_meridian/?story=a-stale-node-cannot-win", 1366, 768)}
	played := func(sentence string) {
		p.waitText("#sentence", sentence)
		p.until("the page is played", `!state.coming && state.lesson.at >= state.step && (state.lesson.waits || !state.lesson.playing)`)
		p.audit(sentence)
	}
	played("You create a key")
	old := p.drawnLeader()

	p.click("#next")
	p.waitText(".typed", "us-east-1/follower was us-east-1/")
	p.compareLogs(data)
	played("misses ReplicateKey")
	p.click("#next")
	played("Does it win")
	p.click("#guesses button")
	p.waitText(".typed", "us-east-1/leader was "+old)
	p.until("both followers seek votes", `[...document.querySelectorAll('#logs .node')]
		.filter((node) => node.textContent.includes('seeks votes')).length === 2`)
	played("The leader is dead")

	p.click("#next")
	played("Your turn")
	p.click("#stage .main")
	played("The write has survived")
	p.click("#next")
	p.until("the lesson passes", `state.lesson.verdict === 'passed'`)
	p.compareLogs(data)
	played("The old leader returns")
}

// The lesson kills the leader right after a request, which is sooner than the page polls.
func TestKilledLeaderIsDrawnWithItsLastEntry(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	p := inspector{open(t, address+"/_meridian/?story=leader-dies-in-a-hand-off", 1366, 768)}
	p.until("the first page is played", `state.lesson.waits && !state.coming`)
	p.drawnLeader()
	p.click("#next")
	p.waitText("#sentence", "A partition")
	p.click("#next")
	p.click("#guesses button")
	p.waitText("#logs .log.unseen", "UpdatePrimaryRegion")
}

func TestRaftPageByKeyboardOnAPhone(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east}, 3)
	p := inspector{open(t, address+"/_meridian/#/nodes", 390, 844)}
	p.createKey()
	node := p.drawnLeader()
	p.waitText(logRow(node), "CreateKey")

	p.tab(nodeLabel(node) + " .toggle")
	p.press(kb.Enter)
	for _, step := range []struct{ button, label string }{
		{"Isolate", "isolated"},
		{"Heal", "Isolate"},
		{"Pause", "paused"},
		{"Resume", "Pause"},
		{"Kill", "stopped"},
	} {
		p.tab(fmt.Sprintf(`#logs [aria-label="%s %s"]`, step.button, node))
		p.press(kb.Enter)
		p.waitText(nodeLabel(node), step.label)
	}
	p.waitText(nodeLabel(node), "as last seen")
	p.audit("killed")

	p.tab(logRow(node) + " .entry:last-child")
	for range value[int](p.page, fmt.Sprintf(`document.querySelectorAll('%s .named ~ .entry').length`, logRow(node))) {
		p.press(kb.ArrowLeft)
	}
	p.press(kb.Enter)
	p.waitText("#view", "FamilyCreated")
}

// TestFirstLessonUnderServe also checks that a lesson's commands leave the picture on a phone's screen.
func TestFirstLessonUnderServe(t *testing.T) {
	p := open(t, startServer(t, "serve")+"/_meridian/", 390, 844)
	p.waitText(".shelf", "meridian up --nodes 3")
	p.waitText(".shelf", "Lessons act on your cluster")
	p.waitText("#scenarios", "External key stores")
	p.screenshot("list")
	for _, sentence := range []string{"You create", "You encrypt", "Partition them", "Which Raft log", "appended"} {
		p.click("#next")
		p.until("the page is played", `state.lesson.at === state.step && state.lesson.waits && !state.coming`)
		p.waitText("#sentence", sentence)
	}
	p.waitText("#logs .undelivered", "key record")
	p.waitText(caption(east), "the Regions are partitioned")
	p.waitText(caption(west), "NATS has not yet brought the key record")
	const hidden = `Math.ceil(document.querySelector('#logs .sheet').getBoundingClientRect().bottom + scrollY
		- document.querySelector('.go').getBoundingClientRect().top)`
	if pixels := value[int](p, hidden); pixels > 0 {
		t.Errorf("%d pixels of the picture are below the screen", pixels)
	}
	p.audit("undelivered")

	p.click("#next")
	p.click("#stage .main")
	p.waitText(logRow(west+"/1"), "replica is Enabled")
	p.waitText("#sentence", "committed twice")
	p.click("#next")
	p.until("the lesson passes", `state.lesson.verdict === 'passed'`)
}

// TestRaftPageDrawsUnusualLogs gives the page a response with states that take a cluster long to reach.
func TestRaftPageDrawsUnusualLogs(t *testing.T) {
	record := func(index uint64) admin.RaftEntry {
		return admin.RaftEntry{Index: index, Term: 2, Kind: "record", KMSOperation: "CreateKey", Commands: 9}
	}
	type log struct {
		admin.RaftTail
		Current bool `json:"current"`
	}
	tail := func(snapshot uint64, entries ...admin.RaftEntry) admin.RaftTail {
		last := entries[len(entries)-1].Index
		return admin.RaftTail{Entries: entries, Commit: last, Applied: last, Snapshot: snapshot}
	}
	none := admin.RaftTail{Entries: []admin.RaftEntry{}}
	rows := []struct {
		log          log
		label, cells string
	}{
		{log{RaftTail: tail(0, record(20000), record(20001)), Current: true}, "leader, term 2", "CreateKey +8"},
		{log{RaftTail: tail(20000, record(20001)), Current: true}, "follower", "snapshot"},
		{log{RaftTail: tail(0, record(7)), Current: true}, "19,994 behind", "CreateKey"},
		{log{RaftTail: tail(0, record(20000), admin.RaftEntry{Index: 20001, Kind: "corrupt"}), Current: true}, "follower", "corrupt"},
		{log{RaftTail: none}, "log not seen", ""},
	}
	name := func(i int) string { return fmt.Sprint(east, "/", i+1) }
	logs := map[string]log{}
	for i, row := range rows {
		logs[name(i)] = row.log
	}
	text, err := json.Marshal(logs)
	if err != nil {
		t.Fatal(err)
	}

	p := openInspector(t, 1, east)
	value[bool](p.page, fmt.Sprintf(`(() => {
		const logs = %s, real = fetch;
		const nodes = Object.keys(logs).map((name) => ({ name, state: 'running', role: 'follower', term: 2 }));
		const response = { groups: [{ region: %q, leader: nodes[0].name, nodes }], logs, faults: [], records: [], messages: [] };
		globalThis.fetch = async (url, options) => (url.includes('api/logs') ? Response.json(response) : real(url, options));
		return true;
	})()`, text, east))
	p.visit("nodes", "Raft nodes")
	for i, row := range rows {
		p.waitText(nodeLabel(name(i)), row.label)
		p.waitText(logRow(name(i)), row.cells)
	}
	p.check("unusual", "Entry 20001 is corrupt on node 4")
}

// Key IDs are random and the font is proportional, so only some IDs are wider than a phone has room for.
func TestSelectedEntryWithWidestKeyIDFitsAPhone(t *testing.T) {
	key := "mrk-" + strings.Repeat("0", 32) // 0 is the font's widest hexadecimal digit
	p := openInspector(t, 1, east)
	value[bool](p.page, fmt.Sprintf(`(() => {
		const real = fetch, name = 'us-east-1/1';
		const entries = [{ index: 1, term: 2, kind: 'record', request: 'ReplicateKey', key: %q }];
		const logs = { [name]: { entries, commit: 0, applied: 0, current: true } };
		const nodes = [{ name, state: 'running', role: 'leader', term: 2 }];
		const groups = [{ region: 'us-east-1', leader: name, nodes }];
		const respond = () => Response.json({ groups, logs, faults: [], records: [], messages: [] });
		globalThis.fetch = async (url, options) => (url.includes('api/logs') ? respond() : real(url, options));
		return true;
	})()`, key))
	p.visit("nodes", "Raft nodes")
	p.submit(logRow(east+"/1") + " .named")
	p.waitText("#logs .selection", key)
	p.audit("selected")
}

// TestElectionIsNotALostMajority gives the page responses without a leader, because an election is over too soon.
func TestElectionIsNotALostMajority(t *testing.T) {
	p := openInspector(t, 1, east)
	value[bool](p.page, `(() => {
		const real = fetch;
		const respond = () => {
			const nodes = [1, 2, 3].map((n) => (n > globalThis.running
				? { name: 'us-east-1/' + n, state: n === globalThis.silent ? 'silent' : 'stopped', role: '' }
				: { name: 'us-east-1/' + n, state: 'running', role: 'follower', term: 2 }));
			const log = { entries: [], commit: 0, applied: 0, current: true, candidate: true };
			const logs = Object.fromEntries(nodes.map((n) => [n.name, log]));
			const groups = [{ region: 'us-east-1', leader: '', nodes }];
			const { faults = [], electionTimeoutMillis } = globalThis;
			return Response.json({ groups, logs, faults, electionTimeoutMillis, records: [], messages: [] });
		};
		globalThis.fetch = async (url, options) => (url.includes('api/logs') ? respond() : real(url, options));
		return true;
	})()`)
	p.visit("nodes", "Raft nodes")
	const electing, lost = "are electing a leader", "no node can reach a majority"
	// The results alternate, so that no case passes on the previous one's caption.
	for _, c := range []struct {
		running     int
		fault, want string // the fault's ends default to the Region
	}{
		{2, `kind: 'partition', b: 'eu-west-1'`, electing},
		{1, `kind: 'partition', b: 'eu-west-1'`, lost},
		{3, `kind: 'partition', a: 'us-east-1/1'`, electing},
		{2, `kind: 'partition', a: 'us-east-1/1'`, lost},
		{2, `kind: 'drop', p: 0.01`, electing},
		{3, `kind: 'drop', p: 1`, lost},
		{2, `kind: 'delay', latencyNanos: 2e8`, electing},
		{3, `kind: 'delay', latencyNanos: 2e9`, lost},
		{2, `kind: 'partition', a: 'us-east-1/1', oneWay: true`, electing},
		{2, `kind: 'delay', latencyNanos: 2e9, a: 'us-east-1/1', oneWay: true`, lost},
	} {
		const inject = `globalThis.running = %d; globalThis.faults = [{ a: %q, b: %q, %s }]; true`
		value[bool](p.page, fmt.Sprintf(inject, c.running, east, east, c.fault))
		p.waitText(caption(east), c.want)
		p.waitText(nodeLabel(east+"/1"), "follower")
	}
	value[int](p.page, `globalThis.electionTimeoutMillis = 5000`)
	p.waitText(caption(east), electing)

	// A silent node matters only if its vote could make a majority.
	value[int](p.page, `globalThis.running = 1; globalThis.silent = 3`)
	p.waitText(caption(east), "us-east-1/3 is not responding")
	value[int](p.page, `globalThis.running = 0`)
	p.waitText(caption(east), lost)
}

// TestRaftPicture checks the picture of one ReplicateKey. If MERIDIAN_DIAGRAMS names a directory, it saves the picture
// there: `make pictures` generates the README's this way.
func TestRaftPicture(t *testing.T) {
	const width = 1004 // stays readable at the 830 pixels that GitHub shows
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	p := inspector{open(t, address+"/_meridian/#/nodes", width, 900)}
	p.dark(false)
	control(t, address, "POST /converge")
	p.kms("ReplicateKey", map[string]any{"KeyId": p.createKey(), "ReplicaRegion": west}, nil)
	control(t, address, "POST /converge")
	p.load(address + "/_meridian/#/nodes")
	p.waitText(caption(west), "NATS brought the key record and key material from "+east)
	p.until("all is delivered and committed", `!document.querySelector('#logs .sheet :is(.pending, [data-stage=appended])')`)

	leader := p.drawnLeader()
	arrows := p.namedArrows()
	want := []string{
		leader + " ReplicateKey > NATS: key record > replica is Creating",
		leader + " ReplicateKey > NATS: key material > replica is Enabled",
	}
	if !slices.Equal(arrows, want) {
		t.Errorf("arrows:\n%s\nwant:\n%s", strings.Join(arrows, "\n"), strings.Join(want, "\n"))
	}

	dir := os.Getenv("MERIDIAN_DIAGRAMS")
	if dir == "" {
		return
	}
	const frame = `document.querySelectorAll('#node-table, #play').forEach((e) => e.remove());
		document.getElementById('view').style.cssText = 'margin-inline: -14px; padding: 2px 14px 1px'`
	var picture []byte
	p.do("take the picture",
		chromedp.Evaluate(pauseRendering, nil, awaited),
		chromedp.Evaluate(frame, nil),
		chromedp.ScreenshotScale("#view", 2, &picture, chromedp.ByQuery))
	if err := os.WriteFile(filepath.Join(dir, "raft-page.png"), picture, 0o644); err != nil {
		t.Fatal(err)
	}
}

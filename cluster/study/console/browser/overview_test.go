//go:build browser

package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// redrawOnDismissal renders the page between a menu's dismissal and its toggle event, as a busy browser can.
const redrawOnDismissal = `import('/_meridian/console/state.js').then(({ draw }) => {
	const frame = requestAnimationFrame;
	globalThis.dismissed = false;
	document.addEventListener('toggle', (e) => {
		if (e.target.id !== 'menu' || e.newState !== 'closed') return;
		let render;
		globalThis.requestAnimationFrame = (callback) => { render = callback; return 1; };
		draw();
		globalThis.requestAnimationFrame = frame;
		render?.();
		frame(() => frame(() => { globalThis.dismissed = true; }));
	}, true);
	return true;
})`

func TestMenuClosesDuringRedraw(t *testing.T) {
	p := open(t, startConsole(t)+"#/overview", 1280, 800)
	value[bool](p, redrawOnDismissal)
	for name, dismiss := range map[string]chromedp.Action{
		"Escape":          chromedp.KeyEvent(kb.Escape),
		"a click outside": chromedp.MouseClickXY(2, 400),
	} {
		value[bool](p, `globalThis.dismissed = false`)
		p.click(`.regions h2 button`)
		p.until("the menu has the focus", `document.activeElement.closest('#menu')`)
		p.do(name, dismiss)
		p.until("the page has redrawn", `globalThis.dismissed`)
		if value[bool](p, `document.querySelector('#menu').matches(':popover-open')`) {
			t.Fatalf("the menu is open after %s", name)
		}
	}
}

func TestSingleRegionHasAColumn(t *testing.T) {
	address, _ := startBinary(t, "serve", []string{east}, 1)
	for _, width := range []int{390, 1280} {
		p := open(t, address+"/_meridian/console/#/overview", width, 800)
		p.until("the Region has half the width", `document.querySelector('.regions article')?.offsetWidth > innerWidth / 2`)
	}
}

// editState applies a statement to the page's state before every frame, so that no update undoes it.
func editState(p *page, statement string) {
	p.Helper()
	value[bool](p, fmt.Sprintf(`import('/_meridian/console/state.js').then(({ draw }) => {
		const frame = requestAnimationFrame;
		globalThis.requestAnimationFrame = (callback) => frame((time) => { %s; callback(time); });
		draw();
		return true;
	})`, statement))
}

func TestOverviewNamesUnresponsiveNode(t *testing.T) {
	p := open(t, startConsole(t)+"#/overview", 1280, 800)
	p.until("the status has arrived", `state.status`)
	editState(p, `Object.assign(state.status.regions[0].nodes[0], { role: '', unresponsive: true })`)
	p.waitText(`#sentence`, "us-east-1/1 is not responding.")

	editState(p, `state.status.regions[0].leader = ''`)
	p.waitText(`.regions article`, "not responding")
	p.waitText(`#sentence`, "us-east-1/1 is not responding.")
}

func TestFailedLessonShowsItsHints(t *testing.T) {
	p := open(t, startConsole(t)+"?story=replica-stuck-in-creating", 1280, 800)
	p.until("the first page is played", `state.lesson.waits && !state.coming`)
	editState(p, `state.lesson.steps = [{ text: 'check', got: 'no', hint: 'one\ntwo' }]`)
	p.waitText(`#tell`, "Hint: one.Hint: two.")
}

func TestOverviewHealsListsOfNodes(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	p := open(t, address+"/_meridian/console/#/overview", 1280, 800)
	inject := func(fields, a, b string) {
		control(t, address, fmt.Sprintf(`POST /faults {%s, "a": %q, "b": %q}`, fields, a, b))
	}
	awaitFaults := func(n int) {
		p.Helper()
		p.until(fmt.Sprint("the page shows ", n, " faults"), fmt.Sprint("state.status?.faults.length === ", n))
	}
	awaitLabel := func(text string) {
		p.Helper()
		p.until("the label is "+text, fmt.Sprintf(`document.querySelector('.map li p')?.textContent === %q`, text))
	}
	choose := func(name string) {
		p.Helper()
		item := fmt.Sprintf(`[...document.querySelectorAll('#menu b')].find((e) => e.textContent.startsWith(%q))`, name)
		p.until("the menu offers "+name, item)
		value[bool](p, item+`.click() ?? true`)
	}
	const (
		partition = `"kind": "partition"`
		oneWay    = `"kind": "partition", "oneWay": true`
		twoNodes  = east + "/1," + east + "/2"
	)

	inject(partition, twoNodes, west)
	inject(`"kind": "delay", "latency": "10ms"`, east+"/1", west)
	inject(`"kind": "delay", "latency": "20ms"`, east+"/2", west)
	awaitLabel("partial partition, delays")
	p.waitText("#sentence", "has a fault: partial partition, delays.")
	inject(oneWay, east+"/3", west)
	awaitFaults(5)
	awaitLabel("partial partition, delays")
	inject(oneWay, west, east+"/3")
	awaitLabel("partition, delays")
	p.waitText("#sentence", "are partitioned.")
	p.click(link("Heal"))
	awaitFaults(0)

	inject(oneWay, west, twoNodes)
	awaitFaults(2)
	awaitLabel("partial partition towards " + east)
	p.click(link("More faults for"))
	choose("Heal")
	awaitFaults(0)

	// Of these faults, only the one between node 2 and the other Region is not on a link of node 1.
	const delay = `"kind": "delay", "latency": "1ms"`
	inject(delay, east+"/1", east+"/2,"+east+"/3")
	inject(delay, east, east)
	inject(delay, twoNodes, west)
	awaitFaults(5)
	awaitLabel("1 ms delay")
	p.click(`.regions h2 button`)
	choose("Node 1")
	choose("Heal its links")
	p.until("only the fault of node 2 is left", `state.status.faults.map((f) => f.a).join() === '`+east+`/2'`)
}

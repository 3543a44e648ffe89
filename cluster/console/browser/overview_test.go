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

//go:build browser

package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	cdp "github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// waitTimeout only detects a page that hangs. On a loaded machine, a lesson that generates RSA keys in WebAssembly
// takes minutes.
const waitTimeout = 10 * time.Minute

// page is a browser tab under test. The test fails if the tab contacts another host or logs an
// error.
type page struct {
	*testing.T
	ctx  context.Context
	host string

	mu       sync.Mutex
	problems []string // reported as failures at cleanup
	muted    bool     // stop collecting problems
}

// exposeState evaluates to true once the page's state is the global variable state.
const exposeState = `(globalThis.module ??= import(new URL('state.js',
	document.querySelector('[src$="console.js"], [src$="gallery.js"]').src))
	.then((m) => { globalThis.state = m.state; })) && Boolean(globalThis.state)`

// open loads a console page in a new browser, and exposes its state as the global variable state.
func open(t *testing.T, address string, width, height int) *page {
	t.Helper()
	p := launch(t, address, width, height)
	p.until("its state can be read", exposeState)
	return p
}

// launch loads address in a new browser.
func launch(t *testing.T, address string, width, height int) *page {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	allocator, end := chromedp.NewExecAllocator(t.Context(), append(
		chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(chromium(t)), chromedp.WindowSize(width, height), chromedp.WSURLReadTimeout(waitTimeout),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // Chromium's sandbox does not run as root
	)...)
	t.Cleanup(end)
	ctx, leave := chromedp.NewContext(allocator, chromedp.WithErrorf(func(string, ...any) {})) // chromedp logs unknown events from newer browsers
	t.Cleanup(leave)
	p := &page{T: t, ctx: ctx, host: u.Hostname()}
	chromedp.ListenTarget(ctx, p.onEvent)
	if err := chromedp.Run(ctx); err != nil { // start the browser here, so that per-action timeouts do not kill it
		t.Fatal(err)
	}
	p.do("open "+address, log.Enable(), chromedp.EmulateViewport(int64(width), int64(height)), chromedp.Navigate(address))
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, message := range p.problems {
			t.Error(message)
		}
	})
	return p
}

// load opens address as a new document, even if only its fragment differs from the current one.
func (p *page) load(address string) {
	p.Helper()
	p.do("open "+address, chromedp.Navigate("about:blank"), chromedp.Navigate(address))
}

// chromium returns the browser's path, or skips the test.
func chromium(t *testing.T) string {
	t.Helper()
	path := os.Getenv("MERIDIAN_CHROMIUM")
	if path == "" {
		t.Skip("MERIDIAN_CHROMIUM is not set: run `make browser`")
	}
	return path
}

// onEvent records requests to other hosts, exceptions and log messages as problems.
func (p *page) onEvent(event any) {
	text := ""
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err != nil || u.Host != "" && u.Hostname() != p.host {
			text = "the page asked another host: " + e.Request.URL
		}
	case *runtime.EventExceptionThrown:
		text = "an exception: " + e.ExceptionDetails.Error()
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.APITypeError || e.Type == runtime.APITypeWarning {
			message, _ := json.Marshal(e.Args)
			text = "the page's log: " + string(message)
		}
	case *log.EventEntryAdded:
		text = fmt.Sprintf("the browser's log: %s %s %s", e.Entry.Level, e.Entry.Text, e.Entry.URL)
	}
	if text != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.muted {
			p.problems = append(p.problems, text)
		}
	}
}

// do runs browser actions with a timeout. On failure it saves a screenshot and ends the test with
// the page's state.
func (p *page) do(what string, actions ...chromedp.Action) {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Run(ctx, actions...); err != nil {
		p.screenshot("failed")
		var text string
		_ = chromedp.Run(p.ctx, chromedp.Evaluate(`const { deed, step, back, over, lesson: { at, waits, playing, steps } = {} } = globalThis.state ?? {}; (document.getElementById('tell') ?? document.body).innerText + JSON.stringify({ deed, step, back, over, at, waits, playing, last: steps?.at(-1), focus: document.activeElement.outerHTML.slice(0, 200) })`, &text))
		p.Fatalf("%s: %v\nThe page says:\n%s", what, err, text)
	}
}

// pauseRendering waits for the web font and for the frame that the page has already requested. It
// queues later frames, which are the page's only way to render, until resumeRendering is called.
const pauseRendering = `(async () => {
	await document.fonts.load('1em Atkinson');
	const request = requestAnimationFrame, queued = [];
	globalThis.requestAnimationFrame = (callback) => queued.push(callback);
	globalThis.resumeRendering = () => {
		globalThis.requestAnimationFrame = request;
		queued.forEach((callback) => request(callback));
	};
	await new Promise((rendered) => request(rendered));
})()`

// click waits until an element is visible and enabled, then clicks it. Rendering is paused meanwhile:
// chromedp first measures the element and then clicks at that position, so an update that moved the
// element in between would make the click miss.
func (p *page) click(selector string) {
	p.Helper()
	p.do(
		"click "+selector,
		chromedp.WaitEnabled(selector, chromedp.ByQuery),
		chromedp.WaitVisible(selector, chromedp.ByQuery),
		chromedp.Evaluate(pauseRendering, nil, awaited),
		chromedp.Click(selector, chromedp.ByQuery),
		chromedp.Evaluate("resumeRendering()", nil),
	)
}

// press sends key presses to the focused element.
func (p *page) press(keys ...string) {
	p.Helper()
	for _, key := range keys {
		p.do("press "+key, chromedp.KeyEvent(key))
	}
}

// tab presses Tab until the selected element has the focus.
func (p *page) tab(selector string) {
	p.Helper()
	p.do("find "+selector, chromedp.WaitEnabled(selector, chromedp.ByQuery))
	for range 200 {
		p.press(kb.Tab)
		if value[bool](p, fmt.Sprintf("document.activeElement === document.querySelector(%q)", selector)) {
			return
		}
	}
	p.Fatalf("the tab key does not lead to %s", selector)
}

// waitText waits until the selected element contains text.
func (p *page) waitText(selector, text string) {
	p.Helper()
	p.until(fmt.Sprintf("%s says %q", selector, text), fmt.Sprintf("document.querySelector(%q)?.textContent.includes(%q) ?? false", selector, text))
}

// until polls until a JavaScript expression is truthy.
func (p *page) until(what, expression string) {
	p.Helper()
	p.do(what, chromedp.Poll(expression, nil, chromedp.WithPollingInterval(50*time.Millisecond), chromedp.WithPollingTimeout(waitTimeout)))
}

// value evaluates a JavaScript expression in the page, awaiting it if it is a promise.
func value[T any](p *page, expression string) (v T) {
	p.Helper()
	p.do(expression, chromedp.Evaluate(expression, &v, awaited))
	return v
}

func awaited(e *runtime.EvaluateParams) *runtime.EvaluateParams { return e.WithAwaitPromise(true) }

// dark emulates a dark or light prefers-color-scheme.
func (p *page) dark(on bool) {
	p.Helper()
	scheme := map[bool]string{true: "dark", false: "light"}[on]
	p.do(scheme, emulation.SetEmulatedMedia().WithFeatures([]*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}))
}

// screenshot saves a full-page screenshot in the directory MERIDIAN_SHOTS, if that variable is set.
func (p *page) screenshot(name string) {
	dir := os.Getenv("MERIDIAN_SHOTS")
	if dir == "" {
		return
	}
	var picture []byte
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	err := chromedp.Run(ctx, chromedp.FullScreenshot(&picture, 100))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, strings.ReplaceAll(p.Name()+"-"+name, "/", "-")+".png"), picture, 0o600)
	}
	if err != nil {
		p.Logf("picture %s: %v", name, err)
	}
}

// brokenNames evaluates to the texts in which a Region's name wraps, except in preformatted text.
const brokenNames = `(() => {
	const broken = [], nodes = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = new Range();
	for (let node; node = nodes.nextNode();) {
		if (node.parentElement.closest('pre, svg')) continue;
		for (const name of node.data.matchAll(/\b(us-east|eu-west|ap-southeast)-\d/g)) {
			range.setStart(node, name.index);
			range.setEnd(node, name.index + name[0].length);
			if (new Set([...range.getClientRects()].map((r) => r.top)).size > 1) broken.push(node.data);
		}
	}
	return broken;
})()`

// overflowing evaluates to a description of each element and text that extends past the viewport's
// right edge. It omits content that an ancestor clips or scrolls, which does not widen the page.
const overflowing = `(() => {
	const found = [], range = new Range();
	const name = (e) => e.localName + (e.id && '#' + e.id) + [...e.classList].map((c) => '.' + c).join('');
	const visit = (node, path) => {
		const isElement = node instanceof Element;
		if (isElement) path = [...path, name(node)];
		else range.selectNode(node);
		const right = (isElement ? node : range).getBoundingClientRect().right + scrollX;
		const sticksOut = right > document.documentElement.clientWidth;
		if (sticksOut) {
			const text = JSON.stringify(node.textContent.slice(0, 60));
			const parent = JSON.stringify(node.parentElement.textContent.slice(0, 160));
			found.push(path.slice(-3).join(' > ') + ' ends at ' + right.toFixed(1) + ': ' + text + ' in ' + parent);
		}
		if (!isElement || getComputedStyle(node).overflowX !== 'visible') return;
		for (const child of node.childNodes) {
			if (!sticksOut || child instanceof Element) visit(child, path);
		}
	};
	visit(document.body, []);
	return found;
})()`

// checkWidth fails the test if the page is wider than width, and names what overflows.
func (p *page) checkWidth(when string, width int64) {
	p.Helper()
	// One evaluation, so that the page cannot render between the two measurements.
	got := value[struct {
		Width    int64
		Elements []string
	}](p, `({ width: document.documentElement.scrollWidth, elements: `+overflowing+` })`)
	if got.Width > width {
		first := got.Elements[:min(len(got.Elements), 10)]
		p.Errorf("%s: the page is %d pixels wide; overflowing (%d):\n%s",
			when, got.Width, len(got.Elements), strings.Join(first, "\n"))
	}
}

// audit checks the page at phone and desktop width for horizontal scrolling, Region names that wrap
// and axe-core findings, and then restores the viewport.
func (p *page) audit(name string) {
	p.Helper()
	resize := func(width, height int64) {
		p.do("resize", chromedp.EmulateViewport(width, height))
		// The overview measures its width in one frame and renders in the next.
		value[bool](p, `(async () => { for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame); return true; })()`)
	}
	size := value[[2]int64](p, `[innerWidth, innerHeight]`)
	for _, width := range []int64{390, 1440} {
		at := fmt.Sprintf("%s-%d", name, width)
		resize(width, 900)
		p.accessible(at)
		p.checkWidth(at, width)
		if broken := value[[]string](p, brokenNames); len(broken) > 0 {
			p.Errorf("%s: Region names break across lines in %q", at, broken)
		}
		p.screenshot(at)
	}
	resize(size[0], size[1])
}

// accessible runs an accessibility audit with the axe-core script at MERIDIAN_AXE, which `make
// browser` downloads.
func (p *page) accessible(when string) {
	p.Helper()
	file := os.Getenv("MERIDIAN_AXE")
	if file == "" {
		p.Log("not judged by axe-core: MERIDIAN_AXE names no file")
		return
	}
	axe, err := os.ReadFile(file)
	if err != nil {
		p.Fatal(err)
	}
	type finding struct {
		ID, Impact, Help string
		Nodes            []struct{ HTML string }
	}
	if !value[bool](p, `'axe' in globalThis`) {
		p.do("load axe-core", cdp.SetBypassCSP(true), chromedp.Evaluate(string(axe), nil))
	}
	p.do("let what moves arrive", chromedp.Evaluate(`Promise.allSettled(document.getAnimations().filter((a) => a.effect.getComputedTiming().endTime < Infinity).map((a) => a.finished)).then(() => true)`, nil, awaited))
	found := value[[]finding](p, `axe.run(document, {resultTypes: ['violations']}).then((r) => r.violations.map(({id, impact, help, nodes}) => ({id, impact, help, nodes: nodes.map(({html}) => ({html}))})))`)
	for _, f := range found {
		p.Errorf("%s: %s (%s): %s, %d times, such as %.300s", when, f.ID, f.Impact, f.Help, len(f.Nodes), f.Nodes[0].HTML)
	}
}

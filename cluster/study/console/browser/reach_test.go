//go:build browser

package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// The tests in this file check that everything can be reached, found and read.

func TestMenusFitTheWindow(t *testing.T) {
	p, _ := openView(t, "/overview", farRegion)
	p.createKey()
	p.waitText(cell(east), "primary")
	for _, c := range []struct {
		width, height int64
		opener        string
	}{
		{1280, 800, link("More faults for")},
		{1280, 400, link("More faults for")},
		{390, 844, ".keys .below button"},
	} {
		p.do("resize", chromedp.EmulateViewport(c.width, c.height))
		p.click(c.opener)
		p.until("the menu has the focus", `document.activeElement.closest('#menu')`)
		p.screenshot(fmt.Sprint(c.height))
		fits := value[bool](p.page, `((box) => box.top >= 0 && box.bottom <= innerHeight && box.right <= innerWidth)(
			document.getElementById('menu').getBoundingClientRect())`)
		if !fits {
			t.Errorf("the menu of %s leaves a window of %dx%d", c.opener, c.width, c.height)
		}
		value[bool](p.page, `document.getElementById('menu').hidePopover() ?? true`)
	}
}

func TestNextShowsTheNewSentence(t *testing.T) {
	p := open(t, startServer(t, "serve", farRegion)+regionLossLesson, 390, 600)
	p.goToPage(1)
	p.until("the page is scrolled", `scrollTo(0, 10000) ?? scrollY > 100`)
	p.click("#next")
	p.waitText("#sentence", "During a partition")
	p.until("the sentence is in the window", `document.getElementById('sentence').getBoundingClientRect().top >= 0`)

	for !value[bool](p, `state.over`) {
		step := value[int](p, `state.step`)
		p.click("#next")
		p.until("the page has turned", fmt.Sprintf(`state.over || state.step > %d`, step))
	}
	p.waitText("#tell .words code", "meridian loss us-east-1")
	p.wantNoText("#tell .words", "`")
}

func TestFind(t *testing.T) {
	w, _ := startCluster(t, 1, east, west)
	createKeys(t, w, 500)
	p := inspector{open(t, w.Address()+"/_meridian/#/overview", 1280, 800)}
	p.until("all keys are counted", `state.keys.rows.length + state.keys.omitted === 500`)
	key := p.createKey()
	row := fmt.Sprintf(`.cell[data-key=%q]`, key)
	p.waitText(row, "primary")
	p.screenshot("new")
	p.kms("CreateAlias", map[string]any{"AliasName": "alias/Orders", "TargetKeyId": key}, nil)

	const arn = "arn:aws:kms:us-east-1:000000000000:"
	find := func(text string) {
		p.until("find "+text, fmt.Sprintf(`((e) => (e.value = %q, e.dispatchEvent(new Event('input'))))(document.getElementById('find'))`, text))
	}
	for _, text := range []string{"alias/orders", "Orders ", arn + "alias/Orders", arn + "key/" + key} {
		find("no such key")
		p.waitText("#no-match", "matches")
		find(text)
		p.waitText(row, "primary")
	}
	p.visit("keys?key=alias/orders", "Keys")
	p.waitText(".pager", "1–1 of 1")
}

func TestRowsStayUnderThePointer(t *testing.T) {
	p, _ := openView(t, "/requests")
	p.createKey()
	p.waitText("#view tbody", "CreateKey")
	// A headless browser has no pointer of its own.
	value[bool](p.page, `(globalThis.matchMedia = () => ({ matches: true }), true)`)
	at := value[[2]float64](p.page, `((box) => [box.x + 5, box.y + 5])(document.querySelector('#view tbody').getBoundingClientRect())`)
	p.do("point at the list", chromedp.MouseEvent("mouseMoved", at[0], at[1]))
	p.waitText(".title", "held under the pointer")
	p.kms("ListKeys", map[string]any{}, nil)
	const polls = `performance.getEntriesByType('resource').filter((r) => r.name.includes('api/requests')).length`
	p.until("the view has polled twice", fmt.Sprintf("%s > %d", polls, value[int](p.page, polls)+1))
	p.wantNoText("#view tbody", "ListKeys")
	p.do("point elsewhere", chromedp.MouseEvent("mouseMoved", 1, 1))
	p.waitText("#view tbody", "ListKeys")
}

func TestUnknownRoutes(t *testing.T) {
	p, _ := openView(t, "/nothing")
	p.waitText("h1", "No such page")
	p.audit("route")
	p.visit("request?id=nothing", "Request ")
	p.waitText("[role=alert]", "No request has this ID")
}

func TestEditorPointsAtTheExpectation(t *testing.T) {
	p, _ := openView(t, "editor")
	const text = "title t\nin us-east-1 CreateKey\nsave $k = KeyId\nexpect KeyState = Disabled"
	p.until("type", fmt.Sprintf(`((e) => e && (e.value = %q, e.dispatchEvent(new Event('input'))))(document.getElementById('source'))`, text))
	p.click("#run")
	p.waitText("#result", "Failed at line 4")
	p.waitText(".gutter .fail", "4")
	const characterWidth = 7.9
	if width := value[float64](p.page, `document.getElementById('source').clientWidth`); width < 72*characterWidth {
		t.Errorf("the editor is %.0f pixels wide, want 72 columns", width)
	}
	p.screenshot("editor")
}

//go:build browser

package browser

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestEditEndsTheVerdict(t *testing.T) {
	p, _ := openView(t, "editor")
	p.click("#run")
	p.waitText("#result", "Passed")
	p.do("edit", chromedp.SendKeys("#source", "x", chromedp.ByQuery))
	p.waitText("#result", "Edited since the last run")
	p.screenshot("editor")
}

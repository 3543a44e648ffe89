//go:build browser

package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	cdp "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// visit is a viewport size, input method and color scheme to test with.
type visit struct {
	width, height int
	keyboard      bool
	dark          bool
	quick         bool // play only the first lessons, without the accessibility audits
}

// TestLessonsDrawTheTruth is the part of `make browser SIZE=long` that always runs. Its lessons include a partition,
// replication lag and a Region that is down.
func TestLessonsDrawTheTruth(t *testing.T) {
	lessons(t, visit{width: 1280, height: 900, quick: true}, site(t), siteAPI)
}

// TestLessonsOnTheSite completes every lesson on the static site by following the primary button.
func TestLessonsOnTheSite(t *testing.T) {
	sizetest.OnRequest(t, "browser SIZE=long")
	for _, v := range []visit{{width: 1440, height: 900}, {width: 1024, height: 768, keyboard: true}, {width: 390, height: 844, dark: true}, {width: 390, height: 844, keyboard: true}} {
		t.Run(v.String(), func(t *testing.T) {
			t.Parallel()
			lessons(t, v, site(t), siteAPI)
		})
	}
}

// TestLessonsOnACluster completes every lesson on a real cluster, and checks that an existing key
// with an alias that the lessons use is unaffected.
func TestLessonsOnACluster(t *testing.T) {
	sizetest.OnRequest(t, "browser SIZE=long")
	for _, v := range []visit{{width: 1024, height: 768}, {width: 1440, height: 900, keyboard: true}, {width: 390, height: 844}} {
		t.Run(v.String(), func(t *testing.T) {
			t.Parallel()
			w, err := live.InProcess(t.Context(), live.Options{Console: console.New})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = w.Close() })
			mine := create(t, w)
			alias := func(operation, name string) world.Response {
				a, err := w.Call(t.Context(), world.Call{Region: east, Operation: operation, Input: fmt.Appendf(nil, name, mine)})
				if err != nil {
					t.Fatal(err)
				}
				return a
			}
			alias("CreateAlias", `{"AliasName":"alias/orders","TargetKeyId":%q}`)
			lessons(t, v, w.Address()+"/_meridian/#/lessons", clusterAPI(w))
			var is struct {
				KeyMetadata struct{ KeyId, KeyState string }
			}
			if a := alias("DescribeKey", `{"KeyId":"alias/orders"}`+"%.0s"); json.Unmarshal(a.Output, &is) != nil || is.KeyMetadata.KeyId != mine || is.KeyMetadata.KeyState != "Enabled" {
				t.Errorf("the key that was there is %+v %s", is.KeyMetadata, a.Text)
			}
		})
	}
}

func (v visit) String() string {
	hand := map[bool]string{true: "keyboard", false: "mouse"}[v.keyboard]
	return fmt.Sprintf("%d-%s", v.width, hand)
}

// lessons completes all lessons in one browser tab, and compares the keys with the API at every step.
func lessons(t *testing.T, v visit, address string, api kmsAPI) {
	p := open(t, address, v.width, v.height)
	cells := &cellChecker{page: p, api: api, existed: map[[2]string]bool{}}
	defer func() { t.Logf("%d cells were compared with the API", cells.compared) }()
	p.dark(v.dark)
	p.until("the lessons are offered", `document.querySelectorAll('.shelf li').length > 10`)
	names := value[[]string](p, `state.stories.filter((s) => s.lesson && !s.unable).map((s) => s.name)`)
	if v.quick {
		names = names[:3]
	}
	for i, name := range names {
		s, err := scenario.Find(name)
		if err != nil {
			t.Fatal(err)
		}
		showsKeys := !slices.Contains(s.Needs(), world.RaftLogs)
		p.use(v, `#next`, kb.Enter) // opens the next lesson
		p.until(name+" begins", fmt.Sprintf(`state.lesson.name === %q && !state.coming`, name))
		for n, part := range s.Parts() {
			p.waitText(`#sentence`, part.Text)
			if !v.keyboard { // keyboard runs deliberately outpace the scenario
				p.until("its step is played", `state.lesson.at >= state.step && state.lesson.waits || !state.lesson.playing`)
			}
			if showsKeys && !v.keyboard {
				cells.check(fmt.Sprintf("step %d of %s", n+1, name))
			}
			if n == 0 || len(part.Choices) > 0 || part.IsTask {
				p.screenshot(fmt.Sprint(name, "-", n+1))
			}
			if i == 0 && !v.quick {
				p.accessible(part.Text)
			}
			p.checkOnePrimaryButton()
			switch {
			case len(part.Choices) > 0:
				p.use(v, fmt.Sprintf(`#guesses button:nth-child(%d)`, 1+i%3), fmt.Sprint(1+i%3))
			case part.IsTask:
				p.use(v, `#stage .main`, "")
			default:
				p.use(v, `#next`, kb.ArrowRight)
			}
		}
		p.waitText(`#tell pre`, "meridian up --detach")
		p.until("it went as it should", `state.lesson.verdict === 'passed'`)
		if showsKeys && cells.compared == 0 && !v.keyboard {
			t.Errorf("no cell was compared in %s", name)
		}
		if !v.quick {
			p.accessible("the end of " + name)
		}
		p.screenshot(name + "-end")
		if v.width == 390 {
			if wide := value[int](p, `document.documentElement.scrollWidth`); wide > v.width {
				t.Errorf("the page is %d wide", wide)
			}
		}
	}
}

// checkOnePrimaryButton checks that at most one action is styled as the primary button.
func (p *page) checkOnePrimaryButton() {
	p.Helper()
	black := value[[]string](p, `[...document.querySelectorAll('.main')].filter((e) => getComputedStyle(e).backgroundColor === getComputedStyle(document.body).color).map((e) => e.textContent)`)
	if len(slices.Compact(black)) > 1 {
		p.Errorf("these buttons are black: %q", black)
	}
}

// use activates an element: by clicking, by pressing the shortcut key, or, if key is empty or
// Enter, by tabbing to it.
func (p *page) use(v visit, selector, key string) {
	p.Helper()
	switch {
	case !v.keyboard:
		p.click(selector)
	case key == "" || key == kb.Enter:
		p.tab(selector)
		p.press(kb.Enter)
	default:
		p.do("find "+selector, chromedp.WaitEnabled(selector, chromedp.ByQuery))
		p.press(key)
	}
}

// slowLessonList holds up the list of lessons until releaseLessons is called, and counts the requests to play one.
const slowLessonList = `{
	const { promise, resolve } = Promise.withResolvers();
	const send = fetch;
	globalThis.releaseLessons = resolve;
	globalThis.plays = 0;
	globalThis.fetch = async (url, options) => {
		if (url.includes('/play?')) globalThis.plays++;
		const response = await send(url, options);
		if (url.endsWith('/lessons')) await promise;
		return response;
	};
}`

func TestLinkPlaysItsLessonOnce(t *testing.T) {
	address := startServer(t, "serve")
	p := open(t, address+"/_meridian/#/overview", 1280, 900)
	p.do("delay the list of lessons", chromedp.ActionFunc(func(ctx context.Context) error {
		_, err := cdp.AddScriptToEvaluateOnNewDocument(slowLessonList).Do(ctx)
		return err
	}))
	p.load(address + "/_meridian/?story=one-replicate-key")
	p.until("its state can be read", exposeState)
	p.until("several updates have arrived", "(globalThis.updates ??= new Set()).add(state.beats).size > 3")

	p.do("release the list", chromedp.Evaluate("releaseLessons()", nil))
	p.waitText(caption(east), "has applied CreateKey")
	if plays := value[int](p, "plays"); plays != 1 {
		t.Errorf("the page played the lesson %d times, want once", plays)
	}
}

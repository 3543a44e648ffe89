//go:build browser

package browser

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// unsafeScript creates a key and never retries, so `meridian explore` has findings to report.
const unsafeScript = `curl -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:kms --user test:test "$AWS_ENDPOINT_URL_KMS/" \
	-H 'Content-Type: application/x-amz-json-1.1' -H 'X-Amz-Target: TrentService.CreateKey' -d '{}'`

// TestReports writes each of the five HTML reports with the real command, and audits it in both
// color schemes.
func TestReports(t *testing.T) {
	binary := os.Getenv("MERIDIAN_BINARY")
	if binary == "" {
		t.Skip("MERIDIAN_BINARY is not set: run `make browser`")
	}
	dir, tab := t.TempDir(), launch(t, "about:blank", 1440, 900)
	meridian := func(t *testing.T, wantCode int, args ...string) {
		t.Helper()
		cmd := exec.Command(binary, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil && !errors.As(err, new(*exec.ExitError)) || cmd.ProcessState.ExitCode() != wantCode {
			t.Fatalf("meridian %s: %v, want exit code %d\n%s", strings.Join(args, " "), err, wantCode, out)
		}
	}
	report := func(t *testing.T, wantCode int, command string, args ...string) {
		t.Helper()
		file := filepath.Join(dir, command+".html")
		meridian(t, wantCode, append([]string{command, "--report", file}, args...)...)
		p := &page{T: t, ctx: tab.ctx}
		p.do("open the report", chromedp.Navigate("file://"+file))
		p.waitText("footer dl", "meridian "+command)
		p.screenshot("collapsed")
		p.until("expand all details", `(document.querySelectorAll('details').forEach((d) => { d.open = true; }), true)`)
		p.checkLabelsAtBars()
		p.audit("light")
		p.dark(true)
		defer p.dark(false)
		p.accessible("dark")
	}

	t.Run("chaos", func(t *testing.T) {
		if err := os.WriteFile(filepath.Join(dir, "faults.txt"), []byte("0.5s cut "+east+" "+west+" for 1s\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		report(t, 1, "chaos", "--for", "2s", "--nodes", "1", "--clients", "1", "--regions", east+","+west, "--seed", "1", "--schedule", "faults.txt", "--plant", "--record", "run.jsonl")
	})
	t.Run("check", func(t *testing.T) { report(t, 1, "check", "run.jsonl") })
	t.Run("bench", func(t *testing.T) {
		_, data := startCluster(t, 1, east)
		report(t, 0, "bench", "--data", string(data), "--operation", "Encrypt,Decrypt", "--clients", "2", "--rounds", "2", "--turn", "1s")
	})
	t.Run("compare", func(t *testing.T) {
		w, _ := startCluster(t, 1, east, west)
		report(t, 1, "compare", withoutOperation(t, w.Address(), "UpdateAlias"), "--only", "aliases", "--regions", east+","+west)
	})
	t.Run("explore", func(t *testing.T) {
		sizetest.Needs(t, "curl")
		report(t, 1, "explore", "--", "sh", "-c", unsafeScript)
	})
}

// checkLabelsAtBars checks, at phone and desktop width, that each lane's name is right above the start
// of its first bar, and that each plot is followed by an axis.
func (p *page) checkLabelsAtBars() {
	p.Helper()
	for _, width := range []int64{390, 1440} {
		p.do("resize", chromedp.EmulateViewport(width, 900))
		astray := value[[]string](p, `[...document.querySelectorAll('.lane:has(rect)')].filter((lane) => {
			const text = new Range();
			text.selectNodeContents(lane.querySelector('.label > span'));
			const name = text.getBoundingClientRect(), bar = lane.querySelector('rect').getBoundingClientRect();
			const wrapped = name.height > 24;
			const beside = bar.left < name.left - 2 || (!wrapped && bar.left > name.right + 2);
			return beside || Math.abs(bar.top - name.bottom) > 4;
		}).map((lane) => lane.textContent)`)
		if len(astray) > 0 {
			p.Errorf("at %d pixels, these names are not at their bars: %q", width, astray)
		}
	}
	if n := value[int](p, `document.querySelectorAll('.plot:not(.axis, :has(+ .axis))').length`); n > 0 {
		p.Errorf("%d plots have no axis", n)
	}
}

// withoutOperation returns the URL of a proxy for endpoint that does not implement one operation.
func withoutOperation(t *testing.T, endpoint, operation string) string {
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Target") == "TrentService."+operation {
			http.Error(w, `{"__type": "UnknownOperationException"}`, http.StatusBadRequest)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

package bench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestBaselineWorkloads runs every workload against the baseline server and renders the HTML page.
func TestBaselineWorkloads(t *testing.T) {
	f, err := newBaseline(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	server := httptest.NewServer(f)
	defer server.Close()
	s := Server{Name: "<floor>", Addr: strings.TrimPrefix(server.URL, "http://"), Region: "us-east-1", Processes: []int{os.Getpid()}}
	var all []Result
	for _, kind := range Workloads() {
		o := Options{Connections: 2, Rounds: 1, RoundTime: 25 * time.Millisecond, WarmUp: time.Millisecond, Keys: 2}
		r, err := Run(t.Context(), o, kind, []Server{s, s})
		for errors.Is(err, errNoResponse) && o.RoundTime < 10*time.Second { // a loaded machine needs longer measurements
			o.RoundTime *= 2
			r, err = Run(t.Context(), o, kind, []Server{s, s})
		}
		if err != nil {
			t.Fatalf("%s: %v", kind.Operation, err)
		}
		for _, score := range r.Scores {
			measured := score.Rounds[0]
			if measured.Requests == 0 {
				t.Errorf("%s: the round sent no request", kind.Operation)
			}
			if measured.P50 <= 0 {
				t.Errorf("%s: p50 = %v, want a positive latency", kind.Operation, measured.P50)
			}
			if measured.P99 < measured.P50 || measured.Max < measured.P99 {
				t.Errorf("%s: p50, p99 and maximum = %v, %v, %v; want ascending order",
					kind.Operation, measured.P50, measured.P99, measured.Max)
			}
		}
		all = append(all, r)
	}
	var page strings.Builder
	if err := WritePage(&page, all); err != nil {
		t.Fatal(err)
	}
	if text := page.String(); strings.Count(text, `<path class="s1" d="M0 5h28"`) != len(all) || strings.Contains(text, "<floor>") {
		t.Errorf("the page lacks curves or does not escape server names:\n%s", text)
	}
	leader, err := f.leader()
	if err == nil {
		err = leader.Shutdown().Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := createKey(t.Context(), s, symmetricKey); err != nil {
		t.Errorf("CreateKey during a leader election: %v", err)
	}
}

// TestReadResponse reads a mix of chunked and fixed-length responses from one connection.
func TestReadResponse(t *testing.T) {
	short, long := `{"Keys":[]}`, `{"Keys":["`+strings.Repeat("x", 100_000)+`"]}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, map[string]string{"/short": short, "/long": long}[r.URL.Path]) // the long response uses chunked encoding
	}))
	defer server.Close()
	c, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	responses := bufio.NewReader(c)
	for _, path := range []string{"/long", "/short", "/long", "/long", "/short"} {
		if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\n\r\n", path); err != nil {
			t.Fatal(err)
		}
		if err := readResponse(responses); err != nil || responses.Buffered() > 0 {
			t.Fatalf("%s: %v, and %d bytes are left", path, err, responses.Buffered())
		}
	}
	if _, port, _ := net.SplitHostPort(server.Listener.Addr().String()); runtime.GOOS == "linux" && !slices.Equal(ProcessesAt(port), []int{os.Getpid()}) {
		t.Errorf("ProcessesAt(%s) = %v, want [%d]", port, ProcessesAt(port), os.Getpid())
	}
}

// TestNoiseDetection checks that a result is flagged as noisy only if the first server's throughput
// varies widely.
func TestNoiseDetection(t *testing.T) {
	rounds := func(speeds ...float64) (s Score) {
		for _, speed := range speeds {
			s.Rounds = append(s.Rounds, Round{Requests: 1, CPU: time.Millisecond, PerSecond: speed, P99: time.Second})
		}
		return s
	}
	quiet := compareScores("Encrypt", []Score{rounds(1000, 900, 1000), rounds(500, 90, 250)})
	if quiet.Noisy {
		t.Error("a baseline that varies by a tenth counts as noisy")
	}
	if strings.Contains(quiet.Table(), "noisy") {
		t.Errorf("the table of a quiet run mentions noise:\n%s", quiet.Table())
	}
	if diff := cmp.Diff(Spread{Median: 0.25, Min: 0.1, Max: 0.5}, quiet.Scores[1].Speed); diff != "" {
		t.Errorf("relative speed (-want +got):\n%s", diff)
	}
	noisy := compareScores("Encrypt", []Score{rounds(1000, 700, 1000), rounds(500, 90, 250)})
	if !noisy.Noisy {
		t.Error("a baseline that varies from 700 to 1000 does not count as noisy")
	}
	if want := "noisy, no verdict:  varied from 700 to 1000 calls/s"; !strings.Contains(noisy.Table(), want) {
		t.Errorf("table %q lacks %q", noisy.Table(), want)
	}
}

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// catchUpTime is enough virtual time for an election, and for a stream to move to the new leader.
const catchUpTime = 10 * time.Second

// A logReader passes a line for each item of a log to show.
type logReader func(ctx context.Context, in controlapi.Inspector, follow bool, show func(string)) error

// readEvents includes each event's cause, which is known only if it came first.
func readEvents(ctx context.Context, in controlapi.Inspector, follow bool, show func(string)) error {
	return in.Events(ctx, nil, adminapi.EventQuery{Follow: follow}, func(e *timeline.Entry) error {
		show(fmt.Sprintln(e.Region, e.Seq, e.I, e.Type, e.Key, e.From))
		return nil
	})
}

func readAudit(ctx context.Context, in controlapi.Inspector, follow bool, show func(string)) error {
	return in.Audit(ctx, client.AuditQuery{Follow: follow}, func(r *audit.Record) error {
		show(fmt.Sprintln(r.Event.Region, r.Event.Name, r.Event.ID))
		return nil
	})
}

// A follower collects one followed stream.
type follower struct {
	t     *testing.T
	read  logReader
	ended chan error

	mu      sync.Mutex
	lines   []string
	notices []freshness.Kind
}

func startFollower(t *testing.T, in controlapi.Inspector, read logReader) *follower {
	f := &follower{t: t, read: read, ended: make(chan error, 1)}
	ctx := freshness.Watch(t.Context(), func(n freshness.Notice) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.notices = append(f.notices, n.Kind)
	})
	f.start(ctx, in)
	return f
}

func (f *follower) start(ctx context.Context, in controlapi.Inspector) {
	go func() {
		f.ended <- f.read(ctx, in, true, func(line string) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.lines = append(f.lines, line)
		})
	}()
	time.Sleep(time.Second)
}

func (f *follower) seen() ([]string, []freshness.Kind) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.lines), slices.Clone(f.notices)
}

// wantLog checks that the follower has shown each item of c's log once. It ignores the items of a lost key.
func (f *follower) wantLog(c *bubbletest.Cluster, lost ...string) {
	f.t.Helper()
	time.Sleep(catchUpTime)
	var want []string
	kmstest.OK(f.t, f.read(f.t.Context(), overHTTP(f.t, c), false, func(line string) { want = append(want, line) }))
	got, _ := f.seen()
	for _, key := range lost {
		got = slices.DeleteFunc(got, func(line string) bool { return strings.Contains(line, key) })
	}
	slices.Sort(got)
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		f.t.Errorf("the stream differs from the log (-log +stream):\n%s", diff)
	}
}

func overHTTP(t *testing.T, c *bubbletest.Cluster) controlapi.Inspector {
	return (&controlapi.Client{URL: apiOf(t, c).url, HTTP: c.HTTP}).Inspector()
}

func withBubbleNodes(t *testing.T, nodes int, test func(*testing.T, *bubbletest.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: nodes}}))
	})
}

func TestFollowMovesToNewLeaderAndNodes(t *testing.T) {
	sizetest.Slow(t)
	withBubbleNodes(t, 3, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		events := startFollower(t, overHTTP(t, c), readEvents)
		records := startFollower(t, overHTTP(t, c), readAudit)
		old := c.Leader(east)
		c.At(old).Make(false)
		kmstest.OK(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: old, B: east}))
		time.Sleep(catchUpTime)
		c.KMS(east).Make(false)
		events.wantLog(c)

		kmstest.OK(t, c.Heal(ctx, "", ""))
		_, err := c.Replace(ctx, old, true)
		kmstest.OK(t, err)
		_, err = c.Add(ctx, east, true)
		kmstest.OK(t, err)
		for _, node := range []string{old, east + "/4"} {
			_, err = c.At(node).Describe(c.KMS(east).Make(false))
			kmstest.OK(t, err)
		}
		events.wantLog(c)
		records.wantLog(c)
	})
}

func TestViewsWarnOncePerOutage(t *testing.T) {
	sizetest.Slow(t)
	withBubbleNodes(t, 3, func(t *testing.T, c *bubbletest.Cluster) {
		local, remote := controlapi.Inspect(c.Client()), overHTTP(t, c)
		f := startFollower(t, remote, readEvents)
		views := map[string]func(context.Context) (any, error){
			"keys":           func(ctx context.Context) (any, error) { return local.Keys(ctx, controlapi.KeyQuery{}) },
			"keys over HTTP": func(ctx context.Context) (any, error) { return remote.Keys(ctx, controlapi.KeyQuery{}) },
			"invariants":     func(ctx context.Context) (any, error) { return c.Client().NewInspection().Finish(ctx) },
			"backup": func(ctx context.Context) (any, error) {
				return c.Backup(ctx, east, filepath.Join(t.TempDir(), "backup"))
			},
		}
		wantWarnings := func(want int) {
			t.Helper()
			time.Sleep(catchUpTime)
			for name, view := range views {
				got := 0
				ctx := freshness.Print(t.Context(), func(string, ...any) { got++ })
				for range 2 {
					_, err := view(ctx)
					kmstest.OK(t, err)
				}
				if got != want {
					t.Errorf("%s warned %d times, want %d", name, got, want)
				}
			}
		}

		kmstest.OK(t, c.Kill(t.Context(), east+"/2", east+"/3"))
		wantWarnings(1)
		kmstest.OK(t, c.Start(t.Context(), east+"/2"))
		wantWarnings(0)
		kmstest.OK(t, c.Kill(t.Context(), east+"/1", east+"/2"))
		time.Sleep(catchUpTime)
		want := []freshness.Kind{freshness.Stale, freshness.Current, freshness.Stale}
		if _, got := f.seen(); !slices.Equal(got, want) {
			t.Errorf("the stream's notices are %v, want %v", got, want)
		}
	})
}

func TestVerifyWarnsOfUnappliedRecords(t *testing.T) {
	withBubbleNodes(t, 1, func(t *testing.T, c *bubbletest.Cluster) {
		const node = east + "/1"
		ctx := freshness.Print(t.Context(), t.Logf)
		state, older := c.Dir.Node(node).State(), filepath.Join(t.TempDir(), "state")
		kmstest.OK(t, c.Stop(ctx, node))
		kmstest.OK(t, os.CopyFS(older, os.DirFS(state)))
		kmstest.OK(t, c.Start(ctx, node))
		c.KMS(east).Make(false)
		kmstest.OK(t, c.Stop(ctx, node))
		_, err := c.Client().Verify(ctx)
		kmstest.OK(t, err)
		if stale := freshness.StaleRegions(ctx); len(stale) > 0 {
			t.Errorf("after a clean stop, verify warned of %v", stale)
		}

		kmstest.OK(t, os.RemoveAll(state)) // as if the node had been killed before it flushed
		kmstest.OK(t, os.CopyFS(state, os.DirFS(older)))
		_, err = c.Client().Verify(ctx)
		kmstest.OK(t, err)
		if stale := freshness.StaleRegions(ctx); !slices.Equal(stale, []string{east}) {
			t.Errorf("verify warned of %v, want %s", stale, east)
		}
	})
}

func TestFollowResumesAfterRecovery(t *testing.T) {
	sizetest.Slow(t)
	withBubbleNodes(t, 1, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		events := startFollower(t, overHTTP(t, c), readEvents)
		records := startFollower(t, overHTTP(t, c), readAudit)
		c.KMS(east).Make(false)
		saved := operate.BackupOptions{Region: east, To: filepath.Join(t.TempDir(), "backup"), Keyring: t.TempDir()}
		_, err := c.BackupWith(ctx, saved)
		kmstest.OK(t, err)
		lost := []string{c.KMS(east).Make(false), c.KMS(east).Make(false), c.KMS(east).Make(false)}
		events.wantLog(c)

		kmstest.OK(t, c.Stop(ctx, east+"/1"))
		from := operate.RecoverOptions{Force: true, Backup: saved.To, Keys: []string{saved.Keyring}}
		_, err = c.RecoverRegion(ctx, east, from)
		kmstest.OK(t, err)
		c.KMS(east).Make(false)
		events.wantLog(c, lost...)
		records.wantLog(c)
		if _, notices := events.seen(); !slices.Contains(notices, freshness.Recovered) {
			t.Errorf("the notices are %v, want one of the recovery", notices)
		}
		if _, notices := startFollower(t, overHTTP(t, c), readEvents).seen(); len(notices) > 0 {
			t.Errorf("a stream that began after the recovery has the notices %v", notices)
		}
	})
}

func TestFollowAddsRegionsUntilReset(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{})
		var followers []*follower
		for _, in := range []controlapi.Inspector{controlapi.Inspect(c.Client()), overHTTP(t, c)} {
			followers = append(followers, startFollower(t, in, readEvents), startFollower(t, in, readAudit))
		}
		const later = "us-west-2"
		apiOf(t, c).want("GET /events?regions="+later, "", 200, "") // starts the Region
		c.KMS(later).Replicate(c.KMS(later).Make(true), c.KMS(east))
		for _, f := range followers {
			f.wantLog(c)
		}

		apiOf(t, c).want("POST /reset", "", 204, "")
		time.Sleep(catchUpTime)
		for _, f := range followers {
			if err := f.result(); !errors.Is(err, freshness.ErrReplaced) {
				t.Errorf("after a reset: got %v, want ErrReplaced", err)
			}
		}
	})
}

// TestUnwatchedFollowStartsOver follows as a program outside this module does, which cannot call freshness.Watch.
func TestUnwatchedFollowStartsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", east)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		openedBefore := controlapi.Inspect(c.Client())
		var followers []*follower
		followBothLogs := func() {
			for _, read := range []logReader{readEvents, readAudit} {
				f := &follower{t: t, read: read, ended: make(chan error, 1)}
				f.start(ctx, openedBefore)
				followers = append(followers, f)
			}
		}

		followBothLogs()
		for _, f := range followers {
			f.forget()
		}
		apiOf(t, c).want("POST /reset", "", 204, "")
		c.KMS(east).Make(false)
		followBothLogs()
		for _, f := range followers {
			f.wantLog(c)
		}

		kmstest.OK(t, c.Close())
		kmstest.OK(t, os.RemoveAll(string(c.Dir)))
		time.Sleep(catchUpTime)
		cancel()
		for _, f := range followers {
			if err := <-f.ended; err != nil {
				t.Errorf("canceled after a purge: got %v, want no error", err)
			}
		}
	})
}

// forget drops the lines that the follower has shown so far.
func (f *follower) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lines = nil
}

// result returns the error with which the stream has ended.
func (f *follower) result() error {
	select {
	case err := <-f.ended:
		return err
	default:
		return errors.New("the stream is still open")
	}
}

// TestFollowEndsWithServer covers a script that stops the server, and then waits for its follower.
func TestFollowEndsWithServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", east)
		c.KMS(east).Make(false)
		remote := overHTTP(t, c)
		followers := []*follower{startFollower(t, remote, readEvents), startFollower(t, remote, readAudit)}

		kmstest.OK(t, c.Close())
		synctest.Wait()
		for _, f := range followers {
			if err := f.result(); fmt.Sprint(err) != "the server is shutting down" {
				t.Errorf("got %v, want the reason for the end of the stream", err)
			}
		}
	})
}

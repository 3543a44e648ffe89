package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/relay"
)

// tryTimeout limits a KMS request that the user sends from the console.
const tryTimeout = 15 * time.Second

// liveCluster implements page.Cluster for a real cluster. It is reopened for each request, because
// nodes can be added and removed.
type liveCluster struct {
	*client.Client
	*live.Backend
	console *console
	cluster *operate.Cluster

	mu       sync.Mutex
	messages []string
}

var _ page.Cluster = (*liveCluster)(nil)

func (c *console) open() (page.Cluster, error) {
	if c.ctx.Err() != nil {
		return nil, lifecycle.ErrClosed
	}
	r := &liveCluster{console: c}
	cl, err := operate.Open(string(c.dir), c.program, r.note)
	if err != nil {
		return nil, err
	}
	// Fencing a Region is permanent and affects every key, so scenarios may do it only in an
	// ephemeral cluster.
	r.cluster = cl
	r.Client, r.Backend = cl.Client(), live.Running(cl, cl.File.Ephemeral)
	r.SkipRestartsAfter(c.ctx.Done())
	return r, nil
}

// note records a progress message. It is called concurrently, by one goroutine per affected node.
func (lc *liveCluster) note(format string, args ...any) {
	lc.mu.Lock()
	defer lc.mu.Unlock()
	lc.messages = append(lc.messages, fmt.Sprintf(format, args...))
}

// withoutNotes returns a copy of c for background reads, whose warnings do not belong among an action's messages.
func withoutNotes(c *client.Client) *client.Client {
	quiet := *c
	quiet.Note = func(string, ...any) {}
	return &quiet
}

func (lc *liveCluster) RegionTime() int64 { return lc.Client.RegionTime().UnixMilli() }

func (lc *liveCluster) Events() (*page.History, error) {
	return lc.console.recent.follow(lc.console.ctx, lc.Client)
}

func (lc *liveCluster) Keys(ctx context.Context, atMillis int64) (view.Keys, error) {
	cache := &lc.console.keys
	if atMillis == 0 {
		return cache.abridge(cache.current(ctx, lc.Client)), nil
	}
	held, silent := lc.EveryKey(ctx, atMillis)
	return cache.abridge(view.KeysOf(lc.Regions(), silent, held.States)), nil
}

func (lc *liveCluster) Key(
	ctx context.Context, account, id string, atMillis int64,
) ([]adminapi.KeyState, []string, error) {
	name, err := client.ParseKey(id)
	if err != nil {
		return nil, nil, err
	}
	name.Account = account
	return lc.Client.KeyStates(ctx, nil, name, adminapi.KeyQuery{AtMillis: atMillis})
}

// Call sends a KMS request as an account's root, even if the access key "test" is disabled.
func (lc *liveCluster) Call(ctx context.Context, c world.Call) (a world.Response, err error) {
	err = lc.Client.Call(ctx, c.Region, c.Account, c.Operation, c.Input, &a.Output)
	return a, err
}

func (lc *liveCluster) Progress() []string { return lc.messages }

func (lc *liveCluster) Try(ctx context.Context, t *page.Try) (*page.Exchange, error) {
	if _, err := lc.Region(t.Region); err != nil {
		return nil, err
	}
	key := aws.Credentials{AccessKeyID: t.AccessKey, SecretAccessKey: t.Secret}
	if t.AccessKey == "" {
		if err := lc.NeedDevelopmentKeys("The console"); err != nil {
			return nil, fmt.Errorf("%w. Enter another access key", err)
		}
		key = endpoint.DevelopmentKey(t.Account)
	}
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	gateway := lc.Layout.Addr(lc.Layout.Port)
	agent := []string{"User-Agent", "meridian-console"}
	request, err := client.NewSignedRequest(ctx, gateway, t.Region, t.Call, t.Input, key, agent...)
	if err != nil {
		return nil, err
	}
	return page.Send(request, http.DefaultClient.Do)
}

func (lc *liveCluster) Records(ctx context.Context, request string, show func(*audit.Record) error) error {
	return withoutNotes(lc.Client).Audit(ctx, client.AuditQuery{Request: request, Follow: request != ""}, show)
}

func (lc *liveCluster) Offers() ([]lesson.Offer, error) {
	offers, err := lesson.Offers(lessonBackend{Backend: lc.Backend, cluster: lc})
	if err != nil {
		return nil, err
	}
	if err := lc.NeedDevelopmentKeys("A scenario"); err != nil {
		for i := range offers {
			offers[i].SkipReason = err.Error()
			offers[i].Command = ""
		}
	}
	return offers, nil
}

func (lc *liveCluster) OpenBackend(s *scenario.Scenario) (world.Backend, error) {
	ctx := lc.console.ctx
	if err := lc.NeedDevelopmentKeys("A scenario"); err != nil {
		return nil, err
	}
	if err := lc.checkStartOf(ctx, s); err != nil {
		return nil, err
	}
	// The Raft lessons must get a request to a leader before it steps down.
	slow, err := endSlowMotion(ctx, lc.cluster, nil)
	if err != nil {
		return nil, fmt.Errorf("switch slow motion off: %w", err)
	}
	lc.console.logs.beginLesson(ctx, lc.Client)
	lc.console.lesson.Store(lc.Backend)
	return lessonBackend{Backend: lc.Backend, cluster: lc, slowRegions: slow}, nil
}

// checkStartOf returns an error if a node or a link is down that the scenario would wait for. Every scenario needs a
// majority in each of its Regions. One about the nodes of a Region needs all of them, and their links. None can
// converge while a partition blocks the replication of the user's keys.
func (lc *liveCluster) checkStartOf(ctx context.Context, s *scenario.Scenario) error {
	needsAll := s.Nodes > 1
	for _, region := range lc.Layout.Regions {
		if !slices.Contains(s.Regions, region.Name) {
			continue
		}
		nodes := raftGroupOf(ctx, lc.Client, region).Nodes
		voters := slices.DeleteFunc(nodes, func(n raftNode) bool { return n.ReadReplica })
		down := slices.DeleteFunc(slices.Clone(voters), func(n raftNode) bool {
			return n.State != view.Stopped && n.State != view.Paused
		})
		if len(down) > 0 && (needsAll || 2*len(down) >= len(voters)) {
			const text = "%s is %s, and the scenario needs it. Run `meridian start %s` first"
			return fmt.Errorf(text, down[0].Name, down[0].State, region.Name)
		}
	}

	faults, err := lc.Client.Faults()
	lags, _ := lc.Lag(ctx)
	for _, f := range faults {
		isUsed := func(end string) bool { return slices.Contains(s.Regions, layout.RegionOf(end)) }
		blocksKeys := slices.ContainsFunc(lags, func(l relay.Lag) bool {
			return l.PendingKeys > 0 && partitioned([]fault.Rule{f}, l.From, l.To)
		})
		if blocksKeys || (needsAll && f.Kind == fault.Partition && isUsed(f.A) && isUsed(f.B)) {
			const text = "%s and %s are partitioned, and the scenario needs the link. Run `meridian heal %s %s` first"
			return fmt.Errorf(text, f.A, f.B, f.A, f.B)
		}
	}
	return err
}

// lessonBackend runs the console's lessons. Its errors address a reader, who cannot pass flags to a scenario.
type lessonBackend struct {
	*live.Backend
	cluster     *liveCluster
	slowRegions []string // those in which the lesson has switched slow motion off
}

// Close also switches slow motion back on.
func (b lessonBackend) Close() error {
	err := b.Backend.Close()
	c := b.cluster.console
	c.lesson.Store(nil)
	return errors.Join(err, startSlowMotion(context.WithoutCancel(c.ctx), b.cluster.cluster, b.slowRegions))
}

// RegionTime lets the lesson note when it showed each page. It includes the lesson's own advances of the clock.
func (b lessonBackend) RegionTime() int64 {
	return b.cluster.RegionClock(faultlog.History{}).At(time.Now()).UnixMilli()
}

// Act reads the Raft logs before it stops a node, because the page may not have polled since the previous step.
func (b lessonBackend) Act(ctx context.Context, act world.Act, targets ...string) error {
	if act == world.Kill || act == world.Stop || act == world.Pause {
		b.cluster.console.logs.rereadLogs(ctx, b.cluster.Client)
	}
	return b.Backend.Act(ctx, act, targets...)
}

func (b lessonBackend) Supports(f world.Feature) error {
	err := b.Backend.Supports(f)
	switch {
	case err == nil:
		return nil
	case f == world.Fencing:
		return errkind.Fixable{
			Text: "fencing a Region permanently affects every key, so it needs a server " +
				"without a data directory: start one with",
			Command: "meridian serve",
		}
	case f == world.ProcessPauses:
		return errkind.Fixable{
			Text:    "only a node with its own process can be paused: start a cluster with",
			Command: "meridian up",
		}
	}
	return err
}

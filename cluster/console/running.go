package console

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console/page"
	"github.com/meridian-kms/meridian/cluster/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/scenario/live"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
)

// tryTime is how long a client would wait.
const tryTime = 15 * time.Second

// running is the running cluster as it is now: its nodes come and go.
type running struct {
	*client.Client
	*live.World // stories are played in it
	console     *console

	mu   sync.Mutex
	said []string
}

var _ page.Cluster = (*running)(nil)

func (c *console) open() (page.Cluster, error) {
	r := &running{console: c}
	cl, err := cluster.Open(string(c.dir), c.program, r.note)
	if err != nil {
		return nil, err
	}
	// No story may give a Region up, for that is for ever and for every key, but where no key stays.
	r.Client, r.World = cl.Client(), live.Running(cl, cl.File.Ephemeral)
	return r, nil
}

// note is called by several goroutines, one for each node that hears of an act.
func (r *running) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.said = append(r.said, fmt.Sprintf(format, args...))
}

func (r *running) RegionTime() int64 { return r.Client.RegionTime().UnixMilli() }

func (r *running) Events() (*page.History, error) {
	return r.console.recent.follow(r.console.ctx, r.Client)
}

func (r *running) Keys(ctx context.Context, atMillis int64) (view.Keys, error) {
	held, silent := r.EveryKey(ctx, atMillis)
	return view.KeysOf(r.Regions(), silent, held.States), nil
}

func (r *running) Key(ctx context.Context, account, id string, atMillis int64) ([]control.KeyState, []string, error) {
	name, err := client.ParseKey(id)
	if err != nil {
		return nil, nil, err
	}
	name.Account = account
	return r.Client.KeyStates(ctx, nil, name, control.Point{AtMillis: atMillis})
}

// Call calls as the root of an account, also where the access key test does not work.
func (r *running) Call(ctx context.Context, c world.Call) (a world.Answer, err error) {
	err = r.Client.Call(ctx, c.Region, c.Account, c.Operation, c.Input, &a.Output)
	return a, err
}

func (r *running) Said() []string { return r.said }

func (r *running) Try(ctx context.Context, t *page.Try) (*page.Tried, error) {
	if _, err := r.Region(t.Region); err != nil {
		return nil, err
	}
	key := aws.Credentials{AccessKeyID: t.Key, SecretAccessKey: t.Secret}
	if t.Key == "" {
		if err := r.NeedDevelopmentKeys("The console"); err != nil {
			return nil, fmt.Errorf("%w. Name another access key", err)
		}
		key = client.DevelopmentKey(t.Account)
	}
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	request, err := client.Signed(ctx, r.File.Addr(r.File.Port), t.Region, t.Call, t.Input, key, "User-Agent", "meridian-console")
	if err != nil {
		return nil, err
	}
	return page.Send(request, http.DefaultClient.Do)
}

func (r *running) Records(ctx context.Context, follow bool, show func(*audit.Record) error) error {
	return r.Audit(ctx, client.AuditQuery{Follow: follow}, show)
}

func (r *running) Offers() ([]lesson.Offer, error) {
	stage, err := r.Stage(nil)
	if err != nil {
		return nil, err
	}
	return lesson.Offers(stage)
}

func (r *running) Stage([]string) (world.World, error) {
	return r.World, r.NeedDevelopmentKeys("a story")
}

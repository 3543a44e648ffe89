package region_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/internal/journal"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// interruptedStore runs the function in interruption, if there is one, before it takes a snapshot.
type interruptedStore struct {
	region.Store
	interruption chan func()
}

func (s interruptedStore) View(f func(rows.Reader)) {
	select {
	case interrupt := <-s.interruption:
		interrupt()
	default:
	}
	s.Store.View(f)
}

// A write's first attempt can commit just before its retry takes the snapshot for a stale read. The trial on that
// snapshot, which never changes, must still end.
func TestStaleTrialOfCommittedWriteEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		interruption := make(chan func(), 1)
		undo := new(journal.Journal)
		fx := newFixtureWith(t, fixtureConfig{
			place:   place,
			regions: []string{place.Region},
			logger:  slog.New(slog.DiscardHandler),
			configure: func(i int, c *region.Config) {
				if i == 0 {
					c.Journal, c.Store = undo, interruptedStore{c.Store, interruption}
				}
			},
			applied: func(i int, c statedb.Change) {
				if i == 0 && c.Record != nil {
					undo.Append(journal.Change{Seq: c.Seq, Record: c.Record}, time.Now())
				}
			},
		})
		fx.lead(0)
		var key kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &key)
		synctest.Wait()

		const invocation = "rotation"
		body := input("KeyId", *key.KeyMetadata.KeyId)
		interruption <- func() {
			if _, _, err := fx.call(0, "RotateKeyOnDemand", invocation, body); err != nil {
				t.Errorf("the first attempt failed: %v", err)
			}
		}
		retry := &kmsapi.Call{
			RequestID:    "retry",
			InvocationID: invocation,
			Caller: kmsapi.Principal{
				Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test",
			},
			Raw: kmsapi.Raw{Body: []byte(body)},
		}
		lag := inject.Directive{Lag: time.Second}.Header(retry.RequestID)
		request := inject.Accept(httptest.NewRequest(http.MethodPost, "/", nil), lag)
		ctx := &pollLimitedContext{Context: request.Context(), t: t}
		if _, err := fx.dispatch(ctx, 0, "RotateKeyOnDemand", retry); err != nil {
			t.Errorf("the retry failed: %v", err)
		}
	})
}

// pollLimitedContext fails a test whose request spins. Virtual time stands still then, so a deadline would not.
type pollLimitedContext struct {
	context.Context
	t     *testing.T
	polls int
}

func (c *pollLimitedContext) Err() error {
	c.polls++
	if c.polls > 1000 {
		c.t.Fatal("the handler runs again without end")
	}
	return c.Context.Err()
}

package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog/panics"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// entryTimeout bounds how long an entry into the Region's log is waited for, and an answer that needs some.
const entryTimeout = 8 * time.Second

// session is the work between Start and Stop. It drives the machine that decides what is said to other Regions, see package
// relay: one goroutine steps it, and each thing that it asks for is done in a goroutine of its own, which reports back. The
// machine bounds how many there are.
type session struct {
	*Relay
	term     uint64
	turn     uint64 // of the Relay, when it began
	ctx      context.Context
	cancel   context.CancelFunc
	tasks    sync.WaitGroup
	stop     func() // ends serving
	began    time.Time
	inbox    *inbox
	waiting  chan chan struct{} // for the next step; see catchUp
	pending  pendingAnswers
	digests  digests
	links    map[string]*link // what the other Regions announced
	reviving atomic.Bool      // a new life is being begun

	moving  sync.Mutex // one at a time asks the machine
	machine *relay.Relay
	state   state
}

// task runs work of the session. After a panic nobody knows what the machine still waits for, so a new session begins: what is owed is in the
// Region's state.
func (s *session) task(f func()) {
	s.tasks.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				s.log.Error("the work between Regions begins anew", panics.Details(p))
				go s.renew()
			}
		}()
		f()
	})
}

// renewPause keeps a panic that comes again from taking all the time.
const renewPause = time.Second

// renew puts another session in the place of this one, unless Start or Stop has been called since.
func (s *session) renew() {
	for again := true; again; {
		time.Sleep(renewPause)
		s.turns.Lock()
		if again = s.turn == s.Relay.turn; again {
			s.end()
			again = s.start(s.term) != nil
		}
		s.turns.Unlock()
	}
}

// run steps the machine whenever something happened or is due, until the session ends.
func (s *session) run() {
	wake := time.NewTimer(0)
	defer wake.Stop()
	for {
		var stepped chan struct{}
		select {
		case <-s.ctx.Done():
			return
		case stepped = <-s.waiting:
		case <-s.inbox.wake:
		case <-wake.C:
		}
		runtime.Gosched() // let other goroutines that waited for the same record report, too
		var work relay.Work
		events := s.inbox.take()
		s.consult(func() { work = s.machine.Step(time.Since(s.began), events...) })
		if stepped != nil {
			close(stepped)
		}
		s.do(&work)
		wake.Reset(work.Wake - time.Since(s.began))
	}
}

// catchUp returns when the machine has heard of all that was in the inbox, or the session has ended.
func (s *session) catchUp() {
	stepped := make(chan struct{})
	select {
	case s.waiting <- stepped:
	case <-s.ctx.Done():
	}
	select {
	case <-stepped:
	case <-s.ctx.Done():
	}
}

// consult calls f, which asks the machine.
func (s *session) consult(f func()) {
	s.moving.Lock()
	defer s.moving.Unlock()
	s.state.now, s.state.life = s.config.Region.Now(), s.config.Region.Life()
	s.config.Region.View(func(v *keyengine.View) {
		s.state.View = v
		f()
	})
}

// do begins what the machine asks for.
func (s *session) do(work *relay.Work) {
	for _, a := range work.Answers {
		s.pending.answer(a)
	}
	for _, together := range s.batches(work.Messages) {
		s.task(func() { s.carryAll(together) })
	}
	for _, p := range work.Proposals {
		s.task(func() { s.propose(p) })
	}
	if work.Outlived > 0 && s.reviving.CompareAndSwap(false, true) {
		s.task(func() {
			defer s.reviving.Store(false)
			s.outlived(work.Outlived)
		})
	}
}

// outlived begins a life after the one that another Region remembers of this one: this Region was restored from a state
// older than what others have seen.
func (s *session) outlived(remembered uint64) {
	s.log.Error("another Region remembers a later life of this one: its history was lost, and a new life begins", "remembered", remembered)
	ctx, cancel := context.WithTimeout(s.ctx, entryTimeout)
	defer cancel()
	if err := s.config.Region.Outlived(ctx, remembered); err != nil {
		s.log.Warn("the new life did not begin and will be tried again", "err", err)
	}
}

// propose has the Region's log decide what the machine proposes, and reports the outcome.
func (s *session) propose(p *relay.Proposal) {
	err := s.enter(p)
	if err != nil && s.ctx.Err() == nil {
		s.log.Info("not taken in", "from", p.By.Region, "key", p.Ref.KeyID, "err", err)
	}
	s.inbox.put(p.Outcome(err))
}

func (s *session) enter(p *relay.Proposal) (err error) {
	defer func() {
		if p := recover(); p != nil { // over what another Region brought: it comes again
			s.log.Error("what another Region sent could not be taken in", panics.Details(p))
			err = errors.New("panic")
		}
	}()
	brought, _ := p.Secrets.(*messageSecrets)
	if brought == nil {
		brought = &messageSecrets{traced: context.Background()}
	}
	ctx, cancel := context.WithTimeout(brought.traced, entryTimeout)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if c, ok := p.Command.(family.ReceiveRecord); ok {
		if c.Refuse, err = s.reasonAgainst(ctx, p.Ref, &c.Record); err != nil {
			return err
		}
		p.Command = c
	}
	materials, secrets := brought.named(p.Carried())
	return s.config.Region.Propose(ctx, p.Engine(materials), secrets)
}

// reasonAgainst is why this Region does not do what the record asks of it, or "". A question that cannot be decided now
// is an error: the record is not taken in, and comes again.
func (s *session) reasonAgainst(ctx context.Context, ref keyengine.Ref, r *family.Shared) (string, error) {
	p, asks := Asks(s.config.Place.Region, s.local(ref), r)
	if !asks {
		return "", nil
	}
	switch f := s.config.Region.Precheck(ctx, p); {
	case f == nil:
		return "", nil
	case f.StatusCode() >= 500: // a failure of the service and no verdict
		return "", fmt.Errorf("decide about the caller of %s: %w", p.Operation, f)
	default:
		return shorten(f.Error()), nil
	}
}

// local returns this Region's state of a family; it is empty for an unknown one.
func (s *session) local(ref keyengine.Ref) (l *family.Local) {
	s.config.Region.View(func(v *keyengine.View) { l = (&state{View: v}).Family(ref) })
	return l
}

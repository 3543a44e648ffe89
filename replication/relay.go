package replication

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/eventlog/panics"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/relay"
	"github.com/meridian-kms/meridian/replication/trace"
)

// Config is what a Relay is made of.
type Config struct {
	Place     keyengine.Place
	ClusterID string
	Peers     []Peer // the other Regions; this one's own entry is ignored
	// Keys returns the public signing keys of a Region as the cluster's file has them now, this one's included: the present one first, then those
	// that it lost, which signed older records. Nil: each has the one in Peers.
	Keys     func(region string) [][]byte
	Region   Region
	Ring     *keyring.Ring
	Bus      Bus
	Head     func() Head   // where this Region's history ends, for the others; nil: they are not told
	Heard    func(Head)    // keeps what others say of theirs; nil: it is not kept
	Tracer   *trace.Tracer // nil: what is said to other Regions is not traced
	Settings *LiveSettings // how the synchronisation is set; nil: nothing is held back or paused
	Logger   *slog.Logger  // nil: none
}

// Relay carries the families of one Region to the others and takes in what they send, while its
// node leads the Region. It is safe for concurrent use.
type Relay struct {
	config   Config
	log      *slog.Logger
	peers    map[string][]byte // the others' public signing keys, if Config has no Keys
	counters counters
	poisons  poisons
	traces   traces
	calendar Calendar

	turns   sync.Mutex // who starts or ends a session has it
	turn    uint64     // counts calls of Start and Stop
	mu      sync.Mutex
	session *session // nil while stopped
}

// New returns a Relay that is not started.
func New(c Config) *Relay {
	r := &Relay{config: c, log: c.Logger, peers: make(map[string][]byte)}
	if r.log == nil {
		r.log = slog.New(slog.DiscardHandler)
	}
	for _, p := range c.Peers {
		if p.Region != c.Place.Region {
			r.peers[p.Region] = p.SigningKey
		}
	}
	if r.config.Settings == nil {
		r.config.Settings = new(LiveSettings)
	}
	r.config.Settings.tell(r)
	return r
}

// Start begins the work of a term of leadership: it serves the bus, meets every other Region and
// sends what is owed. The term is for the log alone: a deposed leader's Relay can do no harm, for it
// cannot propose. Starting a started Relay is an error.
func (r *Relay) Start(term uint64) error {
	r.turns.Lock()
	defer r.turns.Unlock()
	r.turn++
	return r.start(term)
}

func (r *Relay) start(term uint64) (err error) {
	defer func() {
		if p := recover(); p != nil {
			r.log.Error("the relay cannot start", panics.Details(p))
			err = errors.New("panic")
		}
	}()
	if r.started() != nil {
		return errors.New("relay is started already")
	}
	s := &session{Relay: r, term: term, turn: r.turn, began: time.Now(), inbox: newInbox(), links: make(map[string]*link), state: state{Relay: r}}
	s.waiting = make(chan chan struct{})
	s.ctx, s.cancel = context.WithCancel(context.Background())
	for region := range r.peers {
		s.links[region] = new(link)
	}
	r.begin(s)
	if s.stop, err = r.config.Bus.Serve(s.handle); err != nil { // it takes a moment, for which nothing that the Region applies may wait
		s.cancel()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.session = nil
		return err
	}
	s.task(s.run)
	s.task(func() { s.compares("", func(*keyengine.View, *digestBuckets) {}) }) // reads the shared families before a peer waits for them
	r.log.Info("relay started", "term", term, "peers", len(s.links))
	return nil
}

// begin reads the Region's state. What changes from then on waits in the session's inbox.
func (r *Relay) begin(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.consult(func() {
		s.machine = relay.New(r.config.Place.Region, slices.Collect(maps.Keys(r.peers)), &s.state, rand.Uint64())
	})
	r.session = s
}

// Stop ends it and waits for everything that Start began. What is owed is in the Region's state.
func (r *Relay) Stop() {
	r.turns.Lock()
	defer r.turns.Unlock()
	r.turn++
	r.end()
}

func (r *Relay) end() {
	r.mu.Lock()
	s := r.session
	r.session = nil
	r.mu.Unlock()
	if s == nil {
		return
	}
	s.cancel()
	s.stop()
	s.tasks.Wait()
	r.log.Info("relay stopped")
}

func (r *Relay) started() *session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session
}

// Changed says that the rows of these families changed, by records up to the Region time at: it is called after
// what was applied can be read, and never waits. While the Relay is stopped it only notes the time.
func (r *Relay) Changed(at int64, refs ...keyengine.Ref) {
	refs = slices.DeleteFunc(slices.Clone(refs), func(ref keyengine.Ref) bool { return !multiRegion(ref) })
	if len(refs) == 0 {
		return
	}
	r.noteMoments(at, refs)
	if s := r.started(); s != nil {
		s.digests.note(refs)
		s.inbox.changed(refs)
	}
}

// noteMoments notes when families changed, if a lag profile needs to know.
func (r *Relay) noteMoments(at int64, refs []keyengine.Ref) {
	profile := r.config.Settings.Now().Lag
	if profile.Instant() {
		return
	}
	r.config.Region.View(func(v *keyengine.View) {
		for _, ref := range refs {
			if l, ok := v.Family(ref); ok && l.Shared.Multi {
				r.calendar.Note(&profile, ref, l, at)
			}
		}
	})
}

// TimeMoved says that the Region's time has been moved ahead: what became due leaves.
func (r *Relay) TimeMoved() { r.turned() }

// LevelRaised says that the Region has a greater feature level, which the others then hear of at once.
func (r *Relay) LevelRaised() { r.turned() }

func (r *Relay) turned() {
	if s := r.started(); s != nil {
		s.inbox.put(relay.SettingsChanged{})
	}
}

// paused reports whether nothing goes on between this Region and another.
func (r *Relay) paused(region string) bool {
	return r.config.Settings.Pauses(r.config.Place.Region, region)
}

// Lag returns how far each other Region is behind, sorted by Region; nil while stopped.
func (r *Relay) Lag() (all []relay.Lag) {
	if s := r.started(); s != nil {
		s.catchUp() // only the machine knows what a replica has to tell its primary
		s.consult(func() { all = s.machine.Lag() })
	}
	return all
}

// Precheck asks dst for its consent and returns its definite no. Silence for a second, or any
// failure, is nil: the record will ask again when it arrives.
func (r *Relay) Precheck(ctx context.Context, dst string, p Pre) *kmsapi.Fault {
	s := r.started()
	if s == nil || r.peers[dst] == nil {
		return nil
	}
	return s.askConsent(ctx, dst, p)
}

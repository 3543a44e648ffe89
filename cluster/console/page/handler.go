package page

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/cluster/view/plain"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
)

const (
	// MaxBody bounds what the page says at once, in bytes.
	MaxBody = 64 << 10
	// maxPast is how many states of the map and how many pulses are kept: an hour's.
	maxPast = 3600
)

// Cluster is what the page shows and changes: a running cluster, or a world in virtual time. It is opened for each question.
type Cluster interface {
	world.World
	// Said returns what the cluster told people while it was changed.
	Said() []string

	RegionTime() int64 // ms since 1970 UTC
	Status(context.Context) (view.Status, error)
	// Serves says how long a client waits now for Encrypt in a Region. An error says why the Region refuses the client.
	Serves(ctx context.Context, region string) (time.Duration, error)
	// Events returns the history: the newest events of the Regions, and calls that they refused. More is added while pages ask.
	Events() (*History, error)

	// Keys returns what the Regions know of every key, and Key what they know of one: now (0), or at a Region time.
	Keys(ctx context.Context, atMillis int64) (view.Keys, error)
	Key(ctx context.Context, account, id string, atMillis int64) (states []control.KeyState, silent []string, err error)

	// Try makes a call as a client does. Records shows the records of calls until show returns an error, with follow also those to come.
	// Explain says whether a principal may do something.
	Try(context.Context, *Try) (*Tried, error)
	Records(ctx context.Context, follow bool, show func(*audit.Record) error) error
	Explain(ctx context.Context, region string, q control.Question) (control.Reasons, error)

	// Offers returns the stories of the library. Stage returns the world for a story that needs these Regions.
	Offers() ([]lesson.Offer, error)
	Stage(regions []string) (world.World, error)
}

// Unclear is why a question is refused that makes no sense.
type Unclear string

// Error implements error.
func (u Unclear) Error() string { return string(u) }

// Handler answers the page's questions about a cluster, and plays stories in it.
type Handler struct {
	*Updates
	Lessons *lesson.Player

	turn   sync.Locker
	open   func() (Cluster, error)
	pulses *Feed      // of Pulse
	past   *Snapshots // of the status
	newest atomic.Pointer[view.Status]
}

// New returns a handler that works until ctx ends. It opens the cluster for each question, and has the turn until that is answered.
func New(ctx context.Context, turn sync.Locker, open func() (Cluster, error)) *Handler {
	h := &Handler{Lessons: lesson.NewPlayer(turn), turn: turn, open: open}
	h.Forget()
	part := func(name string, every time.Duration, ask func(context.Context, Cluster) (any, error)) *Part {
		return &Part{Name: name, Every: every, Ask: func(ctx context.Context) (any, error) {
			return about(h, func(c Cluster) (any, error) { return ask(ctx, c) })
		}}
	}
	h.Updates = &Updates{ctx, []*Part{
		part("status", 500*time.Millisecond, h.status),
		part("keys", time.Second, func(ctx context.Context, c Cluster) (any, error) { return c.Keys(ctx, 0) }),
		part("events", 300*time.Millisecond, func(_ context.Context, c Cluster) (any, error) {
			past, err := c.Events()
			if err != nil {
				return nil, err
			}
			return past.Feed, nil
		}),
		part("pulse", time.Second, h.pulse),
		{Name: "lesson", Every: 300 * time.Millisecond, Ask: h.Lessons.Show},
	}}
	return h
}

// Forget forgets the past: what is opened from now on is another cluster.
func (h *Handler) Forget() {
	h.pulses, h.past = NewFeed(maxPast), NewPast(maxPast)
	h.newest.Store(nil)
}

// about asks the cluster as it is now.
func about[T any](h *Handler, ask func(Cluster) (T, error)) (answer T, err error) {
	h.turn.Lock()
	defer h.turn.Unlock()
	c, err := h.open()
	if err != nil {
		return answer, err
	}
	return ask(c)
}

// Answer answers a question: its name is its path below the console's address.
func (h *Handler) Answer(ctx context.Context, name string, q url.Values, body io.Reader) (any, error) {
	switch name {
	case "play":
		s, err := scenario.Find(q.Get("name"))
		if err != nil {
			return nil, err
		}
		return nil, h.Play(s)
	case "next", "help":
		defer h.Expire()
		part, err := strconv.Atoi(q.Get("part"))
		if err != nil {
			part = h.Lessons.Now().At + 1
		}
		h.Lessons.Next(part)
		return nil, nil
	case "leave":
		defer h.Expire()
		h.Lessons.Leave()
		return nil, nil
	}
	return about(h, func(c Cluster) (any, error) {
		at, _ := strconv.ParseInt(q.Get("at"), 10, 64) // none: now
		switch name {
		case "key":
			ctx, cancel := context.WithTimeout(ctx, askTime)
			defer cancel()
			states, silent, err := c.Key(ctx, q.Get("account"), q.Get("id"), at)
			return keyOf(states, silent), err
		case "moment":
			return h.moment(ctx, c, at)
		case "act":
			return h.act(ctx, c, body)
		case "try":
			t, err := read[Try](body)
			if err != nil {
				return nil, err
			}
			return c.Try(ctx, &t)
		case "calls":
			return records(ctx, c, q)
		case "why":
			asked, err := read[Question](body)
			if err != nil {
				return nil, err
			}
			return c.Explain(ctx, asked.Region, asked.Question)
		case "lessons":
			return c.Offers()
		}
		return nil, Unclear("There is nothing at " + name + ".")
	})
}

// read reads what the page says.
func read[T any](body io.Reader) (v T, err error) {
	if err := json.NewDecoder(body).Decode(&v); err != nil {
		return v, Unclear(fmt.Sprintf("The question cannot be read: %v.", err))
	}
	return v, nil
}

// Play begins a story. The one before ends.
func (h *Handler) Play(s *scenario.Scenario) error {
	defer h.Expire()
	return h.Lessons.Play(h.ctx, s, func() (world.World, error) {
		return about(h, func(c Cluster) (world.World, error) { return c.Stage(s.Regions) })
	})
}

// status is the map: nodes, links, and what waits.
func (h *Handler) status(ctx context.Context, c Cluster) (any, error) {
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	s.Diagnosis = s.Advice()
	now := struct {
		view.Status
		Places map[string]string `json:"places"` // what people call the Regions
	}{s, map[string]string{}}
	for _, r := range s.Regions {
		now.Places[r.Region] = plain.Place(r.Region)
	}
	if past, err := c.Events(); err == nil {
		past.Changed(c.RegionTime(), &s)
	}
	h.newest.Store(&s)
	h.past.Add(c.RegionTime(), now)
	return now, nil
}

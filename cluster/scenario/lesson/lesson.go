// Package lesson plays the stories of the library step by step for viewers, who take part.
//
//	p := lesson.NewPlayer(turn)
//	err := p.Play(ctx, story, func() (world.World, error) { return live.Running(c, false), nil })
//	now, err := p.Show(ctx)             // for each request of a viewer
//	p.Next(3)                           // on to a part: the viewers set the pace
//
// A player plays one story at a time, in a goroutine that ends with the story, with the next one, or with ctx. It closes the world
// of a story that has ended. A story without viewers ends after a while, too, because its faults would stay.
package lesson

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

// lonely is how long a story waits without a viewer.
const lonely = 15 * time.Minute

// Offer is a story to choose.
type Offer struct {
	Name   string `json:"name"`
	Title  string `json:"title"`
	Lesson bool   `json:"lesson,omitempty"` // one to begin with: these come first
	Steps  int    `json:"steps"`            // that it has
	First  string `json:"first"`            // of them: what it says
	Unable string `json:"unable,omitempty"` // why it cannot be played here
}

// Offers are the stories of the library, as a world can play them: the lessons, and then the others.
func Offers(w world.World) (all []Offer, err error) {
	library, err := scenario.Library()
	lessons := scenario.Lessons()
	rank := func(name string) int { return (slices.Index(lessons, name) + len(lessons) + 1) % (len(lessons) + 1) }
	slices.SortStableFunc(library, func(a, b *scenario.Scenario) int { return rank(a.Name) - rank(b.Name) })
	for _, s := range library {
		all = append(all, Offer{s.Name, s.Title, slices.Contains(lessons, s.Name), len(s.Parts()), s.Parts()[0].Says, scenario.Unable(s, w)})
	}
	return all, err
}

// Lesson is a story that is played, or was.
type Lesson struct {
	Name    string            `json:"name"` // empty: none was played
	Title   string            `json:"title"`
	Teaches string            `json:"teaches"`
	AWS     string            `json:"aws"`  // what AWS's documentation says of it
	Page    string            `json:"page"` // where; empty: AWS leaves it out
	Parts   []scenario.Part   `json:"parts"`
	Script  []string          `json:"script,omitempty"` // the same on a real cluster
	At      int               `json:"at"`               // the part that people have come to
	Steps   []scenario.Step   `json:"steps"`            // that have ended
	Names   map[string]string `json:"names"`            // of keys, by their ids; also those of the stories before
	Playing bool              `json:"playing"`
	Waits   bool              `json:"waits"`   // for the viewers: to go on, or to do a task
	Verdict scenario.Verdict  `json:"verdict"` // empty: it has not ended
	Reason  string            `json:"reason"`
}

// about is a story before its first step.
func about(s *scenario.Scenario) Lesson {
	return Lesson{
		Name: s.Name, Title: s.Title, Teaches: s.Teaches, AWS: s.AWS, Page: s.Page(), Parts: s.Parts(), Script: s.Script(), Steps: []scenario.Step{}, Playing: true,
	}
}

// Player plays stories.
type Player struct {
	turn   sync.Locker
	begins sync.Mutex // a story begins when the one before has ended

	mu     sync.Mutex
	now    Lesson
	seen   time.Time // when a viewer last looked
	stop   context.CancelFunc
	over   chan struct{} // closed at the end
	wanted int           // the part that the viewers want to come to
}

// NewPlayer returns a player. Turn must be locked by everything that uses the worlds of its stories. A story unlocks it while people
// read.
func NewPlayer(turn sync.Locker) *Player {
	return &Player{turn: turn, now: Lesson{Parts: []scenario.Part{}, Steps: []scenario.Step{}, Names: map[string]string{}}}
}

// Now is how the story stands.
func (p *Player) Now() Lesson {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now
}

// Show is Now for a viewer. It keeps the story going.
func (p *Player) Show(context.Context) (any, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen = time.Now()
	return p.now, nil
}

// Next goes on to a part, also for viewers who are faster than the story. A task that is not done until then the story does by itself.
func (p *Player) Next(part int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted = max(p.wanted, min(part, len(p.now.Parts)))
}

// Hurried says whether viewers want to be further than the story is.
func (p *Player) Hurried() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wanted > p.now.At
}

// Play begins a story in the world that open opens, and goes on with it until ctx ends. What was played before ends.
func (p *Player) Play(ctx context.Context, s *scenario.Scenario, open func() (world.World, error)) error {
	p.begins.Lock()
	defer p.begins.Unlock()
	p.end()
	w, err := open()
	if err != nil {
		return err
	}
	if why := scenario.Unable(s, w); why != "" {
		return errors.Join(errors.New("this story cannot be played here: "+why), w.Close())
	}
	ctx, p.stop = context.WithCancel(ctx)
	p.over = make(chan struct{})
	p.change(func(l *Lesson) {
		names := l.Names
		*l, p.seen, p.wanted = about(s), time.Now(), 0
		l.Names = names
	})
	go p.teach(ctx, s, w)
	return nil
}

// Leave ends the story. The names of its keys stay.
func (p *Player) Leave() {
	p.begins.Lock()
	defer p.begins.Unlock()
	p.end()
	p.change(func(l *Lesson) { *l = Lesson{Parts: []scenario.Part{}, Steps: []scenario.Step{}, Names: l.Names} })
}

// end ends what is played, and waits until that has mended what it broke.
func (p *Player) end() {
	if p.stop != nil {
		p.stop()
		<-p.over
	}
}

func (p *Player) teach(ctx context.Context, s *scenario.Scenario, w world.World) {
	defer close(p.over)
	p.turn.Lock()
	defer p.turn.Unlock()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r := scenario.Follow(ctx, s, w, &class{p, ctx, stop})
	err := w.Close()
	p.change(func(l *Lesson) {
		l.Playing, l.Waits, l.Verdict, l.Reason = false, false, r.Verdict, r.Reason
		if err != nil {
			l.Reason += "; what it broke is not mended: " + err.Error()
		}
	})
}

func (p *Player) change(how func(*Lesson)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	how(&p.now)
}

// class is the audience of a story: the viewers of its Player.
type class struct {
	*Player
	ctx  context.Context
	stop context.CancelFunc
}

var _ scenario.Audience = (*class)(nil)

// Turns implements scenario.Audience: a part begins when a viewer wants it.
func (c *class) Turns(line int) (begins bool) {
	c.change(func(l *Lesson) {
		part := slices.IndexFunc(l.Parts, func(p scenario.Part) bool { return p.Line == line })
		if begins = part <= c.wanted; begins && part >= 0 {
			l.At = part
		}
		c.waits(l, !begins)
	})
	return begins
}

// waits notes whether the story waits for its viewers. It ends if none has looked for a while.
func (c *class) waits(l *Lesson, waits bool) {
	if l.Waits = waits; waits && time.Since(c.seen) > lonely {
		c.stop()
	}
}

// Made implements scenario.Audience. The newest key has the name.
func (c *class) Made(id, name string) {
	c.change(func(l *Lesson) {
		names := map[string]string{id: name} // viewers may be reading the old ones
		for other, called := range l.Names {
			if called != name && other != id {
				names[other] = called
			}
		}
		l.Names = names
	})
}

// Ended implements scenario.Audience. Who has done a task goes on.
func (c *class) Ended(step scenario.Step) {
	c.change(func(l *Lesson) {
		l.Steps = append(l.Steps, step)
		if p := l.Parts[l.At]; p.Yours && p.Line == step.Line {
			c.wanted = max(c.wanted, l.At+1)
		}
	})
}

// Helped implements scenario.Audience.
func (c *class) Helped() (helped bool) {
	c.change(func(l *Lesson) {
		helped = c.wanted > l.At
		c.waits(l, !helped)
	})
	return helped
}

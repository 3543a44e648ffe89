// Package lesson runs scenarios interactively for the web console, one page at a time.
//
//	p := lesson.NewPlayer(backendMu)
//	err := p.Play(ctx, s, func() (world.Backend, error) { return live.Running(c, false), nil })
//	p.Watch() // on each poll by a viewer
//	p.Next(3) // when a viewer advances to a page
//
// A Player runs one scenario at a time in its own goroutine, which exits when the scenario ends,
// another one starts or ctx is canceled. The Player then closes the scenario's backend. A scenario
// that nobody watches times out, so that its injected faults do not remain active.
package lesson

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// idleTimeout stops a paused scenario when no viewer has polled it for this long.
const idleTimeout = 15 * time.Minute

// Offer is an entry in the console's scenario menu.
type Offer struct {
	Name       string `json:"name"`
	Title      string `json:"title"`
	Lesson     bool   `json:"lesson,omitempty"` // whether this is an introductory lesson
	Topic      string `json:"topic,omitempty"`  // empty for an introductory lesson
	Steps      int    `json:"steps"`            // number of pages
	First      string `json:"first"`            // narration of the first page
	SkipReason string `json:"unable,omitempty"` // why this backend cannot run the scenario, if it cannot

	Narrated  bool   `json:"narrated,omitempty"`  // false for a plain scenario, whose pages are its steps
	LagBlocks bool   `json:"lagBlocks,omitempty"` // whether removing the lag profile would let it run
	Command   string `json:"command,omitempty"`   // the command that provides a backend on which it runs, if one does
}

// withoutLag hides a backend's lag profile from [scenario.CheckBackend].
type withoutLag struct{ world.Backend }

// Offers lists the introductory lessons and then the other built-in scenarios by topic. It marks those that
// backend b cannot run.
func Offers(b world.Backend) (all []Offer, err error) {
	library, err := scenario.Library()
	if err != nil {
		return nil, err
	}
	featured := topic{scenarios: scenario.Lessons()}
	for _, t := range append([]topic{featured}, topics()...) {
		for _, name := range t.scenarios {
			i := slices.IndexFunc(library, func(s *scenario.Scenario) bool { return s.Name == name })
			if i < 0 {
				return nil, errors.New("the list of lessons names the unknown scenario " + name)
			}
			s := library[i]
			parts := s.Parts()
			offer := Offer{
				Name:     s.Name,
				Title:    s.Title,
				Lesson:   t.title == "",
				Topic:    t.title,
				Steps:    len(parts),
				First:    parts[0].Text,
				Narrated: s.Narrated,
			}
			if err := scenario.CheckBackend(s, b); err != nil {
				fixable, _ := errors.AsType[errkind.Fixable](err)
				offer.SkipReason = err.Error()
				offer.Command = fixable.Command
				offer.LagBlocks = scenario.CheckBackend(s, withoutLag{b}) == nil
			}
			all = append(all, offer)
		}
	}
	return all, nil
}

// Lesson is the state of the current or most recent interactive scenario run.
type Lesson struct {
	Name      string            `json:"name"` // empty if no scenario is loaded
	Title     string            `json:"title"`
	Teaches   string            `json:"teaches"`
	AWS       string            `json:"aws"`  // summary of the relevant AWS documentation
	DocURL    string            `json:"page"` // URL of the AWS documentation page, if any
	Parts     []scenario.Part   `json:"parts"`
	Script    []string          `json:"script,omitempty"` // equivalent shell commands
	PartIndex int               `json:"at"`               // index of the current page in Parts
	Steps     []scenario.Step   `json:"steps"`            // results of completed steps
	Names     map[string]string `json:"names"`            // key names by key ID, including earlier runs' keys
	Playing   bool              `json:"playing"`
	Waiting   bool              `json:"waits"`   // paused until a viewer advances or completes a task
	Verdict   scenario.Verdict  `json:"verdict"` // empty until the run ends
	Reason    string            `json:"reason"`
	// Run counts the Player's runs, so that a viewer can tell a restart.
	Run int `json:"run,omitempty"`
	// Keys lists the IDs of the keys that this run has created.
	Keys []string `json:"keys,omitempty"`
	// Logs lists the Regions whose Raft logs the console draws in place of the map.
	Logs []string `json:"logs,omitempty"`
	// Running is the source line of the step in progress, such as a request that has no response yet.
	Running string `json:"running,omitempty"`
	// ShownAt has, for each page, the Region time in Unix milliseconds at which its steps had run and it began to
	// wait for a viewer. It is 0 if the page has never waited.
	ShownAt []int64 `json:"shownAt,omitempty"`
}

// newLesson returns the state of a run on backend b before its first step.
func newLesson(s *scenario.Scenario, b world.Backend) Lesson {
	var logs []string
	if showsLogs(s) && b.Supports(world.RaftLogs) == nil {
		logs = s.Regions
	}
	return Lesson{
		Name:    s.Name,
		Title:   s.Title,
		Teaches: s.Teaches,
		AWS:     s.AWSDocs,
		DocURL:  s.DocURL(),
		Parts:   s.Parts(),
		Script:  s.Script(),
		Steps:   []scenario.Step{},
		Playing: true,
		Logs:    logs,
		ShownAt: make([]int64, len(s.Parts())),
	}
}

// Player runs one scenario at a time at the pace of its viewers. It is safe for concurrent use.
type Player struct {
	backendMu sync.Locker
	startMu   sync.Mutex // serializes Play and Leave

	mu        sync.Mutex
	state     Lesson
	lastPoll  time.Time // time of the last poll by a viewer
	stop      context.CancelFunc
	done      chan struct{} // closed when the scenario's goroutine exits
	runs      int
	requested int // index of the furthest page that a viewer has requested
}

// NewPlayer returns an idle Player. Every user of a scenario's backend must hold backendMu. The
// Player holds it for the whole run, so the backend must release it while waiting in RunInterval.
func NewPlayer(backendMu sync.Locker) *Player {
	return &Player{
		backendMu: backendMu,
		state:     Lesson{Parts: []scenario.Part{}, Steps: []scenario.Step{}, Names: map[string]string{}},
	}
}

// State returns a snapshot of the current run.
func (p *Player) State() Lesson {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// Watch records that a viewer has the scenario's page open, and so resets the idle timeout.
func (p *Player) Watch() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastPoll = time.Now()
}

// Next lets the scenario advance to the page with the given index, which may be several pages
// ahead. The scenario performs any skipped tasks itself.
func (p *Player) Next(part int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requested = max(p.requested, min(part, len(p.state.Parts)))
}

// ViewerAhead reports whether a viewer has requested a page that the scenario has not reached yet.
func (p *Player) ViewerAhead() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requested > p.state.PartIndex
}

// Play stops the current scenario, opens a backend with open, and runs s on it in the background
// until it ends or ctx is canceled.
func (p *Player) Play(ctx context.Context, s *scenario.Scenario, open func() (world.Backend, error)) error {
	p.startMu.Lock()
	defer p.startMu.Unlock()
	p.stopAndWait()
	w, err := open()
	if err != nil {
		return err
	}
	if reason := scenario.SkipReason(s, w); reason != "" {
		return errors.Join(errors.New("this scenario cannot run on this cluster: "+reason), w.Close())
	}
	if err := scenario.Begin(ctx, s, w); err != nil {
		return errors.Join(err, w.Close())
	}
	ctx, p.stop = context.WithCancel(ctx)
	p.done = make(chan struct{})
	p.update(func(l *Lesson) {
		names := l.Names
		*l = newLesson(s, w)
		p.lastPoll = time.Now()
		p.requested = 0
		p.runs++
		l.Run = p.runs
		l.Names = names
	})
	go p.run(ctx, s, w)
	return nil
}

// Leave stops the current scenario and clears its state, except for the names of its keys.
func (p *Player) Leave() {
	p.startMu.Lock()
	defer p.startMu.Unlock()
	p.stopAndWait()
	p.update(func(l *Lesson) { *l = Lesson{Parts: []scenario.Part{}, Steps: []scenario.Step{}, Names: l.Names} })
}

// stopAndWait cancels the current scenario and waits until its backend has removed the injected
// faults.
func (p *Player) stopAndWait() {
	if p.stop != nil {
		p.stop()
		<-p.done
	}
}

func (p *Player) run(ctx context.Context, s *scenario.Scenario, b world.Backend) {
	defer close(p.done)
	p.backendMu.Lock()
	defer p.backendMu.Unlock()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r := scenario.RunInteractive(ctx, s, b, &audience{p, b, ctx, stop, strings.Split(s.Text, "\n")})
	err := b.Close()
	p.update(func(l *Lesson) {
		l.Playing = false
		l.Waiting = false
		l.Running = ""
		l.Verdict = r.Verdict
		l.Reason = r.Reason
		if err != nil {
			l.Reason += "; failed to remove the scenario's injected faults: " + err.Error()
		}
	})
}

func (p *Player) update(f func(*Lesson)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.state)
}

// audience adapts a Player to scenario.Audience for one run.
type audience struct {
	*Player
	backend world.Backend
	ctx     context.Context
	stop    context.CancelFunc
	source  []string // the scenario's lines
}

var _ scenario.Audience = (*audience)(nil)

// MayStart implements scenario.Audience. The first step of a page may start once a viewer has
// requested that page.
func (a *audience) MayStart(line int) (ready bool) {
	a.update(func(l *Lesson) {
		part := slices.IndexFunc(l.Parts, func(p scenario.Part) bool { return p.Line == line })
		ready = part <= a.requested
		if ready && part >= 0 {
			l.PartIndex = part
		}
		l.Running = strings.TrimSpace(a.source[line-1])
		a.setWaiting(l, !ready)
	})
	return ready
}

// setWaiting records whether the scenario is waiting for a viewer, and cancels a waiting scenario
// after idleTimeout without a poll.
func (a *audience) setWaiting(l *Lesson, waiting bool) {
	l.Waiting = waiting
	if !waiting {
		return
	}
	l.Running = ""
	clock, hasClock := a.backend.(interface{ RegionTime() int64 })
	if hasClock && l.ShownAt[l.PartIndex] == 0 {
		l.ShownAt = slices.Clone(l.ShownAt) // viewers may still be reading the old one
		l.ShownAt[l.PartIndex] = clock.RegionTime()
	}
	if time.Since(a.lastPoll) > idleTimeout {
		a.stop()
	}
}

// KeyCreated implements scenario.Audience. If a key name is reused, it moves to the newest key.
func (a *audience) KeyCreated(id, name string) {
	a.update(func(l *Lesson) {
		names := map[string]string{id: name} // copy on write: viewers may still be reading the old map
		for other, otherName := range l.Names {
			if otherName != name && other != id {
				names[other] = otherName
			}
		}
		l.Names = names
		l.Keys = append(slices.Clip(l.Keys), id)
	})
}

// StepEnded implements scenario.Audience. Completing a task advances to the next page automatically.
func (a *audience) StepEnded(step scenario.Step) {
	a.update(func(l *Lesson) {
		l.Steps = append(l.Steps, step)
		if l.PartIndex < len(l.Parts) && l.Parts[l.PartIndex].IsTask && l.Parts[l.PartIndex].Line == step.Line {
			a.requested = max(a.requested, l.PartIndex+1)
		}
	})
}

// ShouldDoTask reports whether the runner should perform the current task for the viewer. It implements
// scenario.Audience.
func (a *audience) ShouldDoTask() (doTask bool) {
	a.update(func(l *Lesson) {
		doTask = a.requested > l.PartIndex
		a.setWaiting(l, !doTask)
	})
	return doTask
}

package plain

import (
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
)

// This file groups the events of a timeline by the command that produced them, and gives each command a heading.
// `meridian events`, `meridian scenario run --events` and the console share it.

// Command is one command of a log record: a request, a message from another Region, or background work.
type Command struct {
	// Heading stands for the whole command in a timeline. It is the command's main event, with the heading
	// as its text. It has no key if the command changed several.
	Heading timeline.Entry
	// Title is the heading without its details.
	Title string
	// Observable reports whether the command is a request, or changed what a client can observe.
	Observable bool
	// NewState is the state that DescribeKey reports of Heading.Key, if the command changed that state or the role.
	NewState string
	// Continues reports that the command is a further step of a clock advance that already has a heading.
	Continues bool
	Events    []timeline.Entry
}

// Grouper assembles commands from events. The zero value is ready to use.
type Grouper struct {
	narrator     Narrator
	keys         keyTracker
	clockTargets map[string]int64            // by Region, the offset at which its latest clock advance ends
	partial      map[string][]timeline.Entry // the events so far of each Region's current command
}

// Add takes the next event in causal order. It returns the command that e completes, or nil.
func (g *Grouper) Add(e *timeline.Entry) *Command {
	if g.partial == nil {
		g.partial = map[string][]timeline.Entry{}
		g.keys = newKeyTracker()
		g.clockTargets = map[string]int64{}
	}
	g.partial[e.Region] = append(g.partial[e.Region], *e)
	if e.More {
		return nil
	}
	return g.finish(e.Region)
}

// Flush returns the commands that are incomplete because a Region's stream of events broke.
func (g *Grouper) Flush() []*Command {
	var commands []*Command
	for _, region := range slices.Sorted(maps.Keys(g.partial)) {
		commands = append(commands, g.finish(region))
	}
	return commands
}

func (g *Grouper) finish(region string) *Command {
	events := g.partial[region]
	delete(g.partial, region)
	c := &Command{Heading: mainEvent(events), Events: events}
	c.Title, c.Heading.Text, c.Observable = g.narrator.Heading(events)
	changes := g.keys.apply(events)
	if change := changes[resource{region, c.Heading.Account, c.Heading.Key}]; change.before != change.after {
		c.NewState = change.after.state
	}
	c.Heading.Outcome = outcome(c.Heading.Text, changes)
	c.Heading.OwnChoice = ownChoice(events)
	c.Observable = c.Observable || c.Heading.Outcome != ""
	if logevent.Type(events[0].Type) == logevent.ClockAdvanced {
		c.Continues = g.addClockStep(&events[0])
	}
	c.Heading.More = false
	if slices.ContainsFunc(events, func(e timeline.Entry) bool { return e.Key != "" && e.Key != c.Heading.Key }) {
		c.Heading.Key = ""
	}
	return c
}

// addClockStep records a ClockAdvanced event, and reports whether it continues the Region's latest advance.
func (g *Grouper) addClockStep(e *timeline.Entry) (continues bool) {
	step := logevent.Decode(&e.Event)
	latest := g.clockTargets[e.Region]
	if step.TargetMillis == 0 { // the Region catches up, or an earlier release logged the step
		return step.OffsetMillis <= latest
	}
	g.clockTargets[e.Region] = step.TargetMillis
	return step.TargetMillis == latest
}

// mainEvent returns the first event that another Region caused, or else the first that has a key, or else
// the first.
func mainEvent(events []timeline.Entry) timeline.Entry {
	i := slices.IndexFunc(events, func(e timeline.Entry) bool { return e.From != nil })
	if i < 0 {
		i = slices.IndexFunc(events, func(e timeline.Entry) bool { return e.Key != "" })
	}
	return events[max(i, 0)]
}

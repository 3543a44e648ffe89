package operate_test

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view/plain"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// headingChecker replays one Region's log in the key engine, and checks that each command that changes the state or
// role in a DescribeKey response has a brief heading that says so.
type headingChecker struct {
	t        *testing.T
	place    keyengine.Place
	rows     rows.Memory
	commands plain.Grouper
	last     map[keyengine.Ref]described
}

// described is zero if DescribeKey does not find the key.
type described struct{ state, role string }

var (
	stateWord = regexp.MustCompile(`(?:is|now) (Creating|Enabled|Disabled|Updating|Unavailable|Pending\w+|deleted)`)
	roleWord  = regexp.MustCompile(`(?i)\b(primary|replica)\b`)
)

func newHeadingChecker(t *testing.T, region string) *headingChecker {
	place := keyengine.Place{Partition: arn.PartitionOf(region), Region: region}
	return &headingChecker{t: t, place: place, last: map[keyengine.Ref]described{}}
}

func (h *headingChecker) add(seq uint64, record *eventlog.Record) {
	for i, e := range adminapi.EventsOf(h.place.Region, seq, record) {
		event, err := codec.Decode(record.Events[i])
		must(h.t, err)
		keyengine.Evolve(&h.rows, h.place, event)
		command := h.commands.Add(&timeline.Entry{Event: e})
		if command != nil {
			h.check(command)
		}
	}
}

func (h *headingChecker) check(c *plain.Command) {
	view := keyengine.NewView(&h.rows, h.place)
	changed := false
	for ref := range view.Families() {
		before, now := h.last[ref], describeKey(view, ref)
		h.last[ref] = now
		changed = changed || now != before
		if now.state != before.state {
			h.wantWord(c, stateWord, cmp.Or(now.state, "deleted"))
		}
		if now.role != before.role && now.role != "" {
			h.wantWord(c, roleWord, now.role)
		}
	}

	if changed && !c.Observable {
		h.t.Errorf("%s: --brief omits %q, which changed a key", h.place.Region, c.Heading.FullText())
	}
	if !changed && c.Heading.Outcome != "" {
		h.t.Errorf("%s: %q has an outcome, but changed no key", h.place.Region, c.Heading.FullText())
	}
}

// wantWord checks that a heading's last word of a kind is want. If the command changed several keys, any may be.
func (h *headingChecker) wantWord(c *plain.Command, kind *regexp.Regexp, want string) {
	matches := kind.FindAllStringSubmatch(c.Heading.FullText(), -1)
	if c.Heading.Key != "" && len(matches) > 0 {
		matches = matches[len(matches)-1:]
	}
	if !slices.ContainsFunc(matches, func(match []string) bool { return strings.EqualFold(match[1], want) }) {
		h.t.Errorf("%s #%d: got the heading %q, want it to say %s",
			h.place.Region, c.Heading.Seq, c.Heading.FullText(), want)
	}
}

func describeKey(view *keyengine.View, ref keyengine.Ref) described {
	facts := keyengine.Facts{Caller: kmsapi.Principal{Account: ref.Account}}
	out, err := view.DescribeKey(facts, &kmsapi.DescribeKeyRequest{KeyId: &ref.KeyID})
	if err != nil {
		return described{}
	}
	d := described{state: string(*out.KeyMetadata.KeyState)}
	if c := out.KeyMetadata.MultiRegionConfiguration; c != nil {
		d.role = string(*c.MultiRegionKeyType)
	}
	return d
}

func TestHeadingsMatchDescribeKey(t *testing.T) {
	sizetest.Slow(t)
	library, err := scenario.Library()
	must(t, err)
	for _, s := range library {
		t.Run(s.Name, func(t *testing.T) {
			checkers := map[string]*headingChecker{}
			for _, region := range s.Regions {
				checkers[region] = newHeadingChecker(t, region)
			}
			w, err := virtual.New(virtual.Options{
				Seed:        1,
				Regions:     s.Regions,
				Nodes:       s.Nodes,
				Generator:   new(rsatest.Generator),
				OnLogRecord: func(region string, seq uint64, r *eventlog.Record) { checkers[region].add(seq, r) },
			})
			must(t, err)
			scenario.Run(t.Context(), s, w, io.Discard, scenario.Options{}) // package scenario tests the result
			must(t, w.Close())
		})
	}

	// No scenario can recover a Region.
	afterRecoveries(t, func(t *testing.T, c *bubbletest.Cluster, _ string) {
		for _, region := range c.File.Regions {
			leader, err := c.Client().Leader(t.Context(), &region)
			must(t, err)
			checker := newHeadingChecker(t, region.Name)
			for stored, err := range leader.Records(t.Context(), 1) {
				must(t, err)
				record, err := codec.DecodeRecord(stored.Record)
				must(t, err)
				checker.add(stored.Seq, record)
			}
		}
	})
}

// afterRecoveries runs test after each way to recover a Region that has lost a key's primary, and a handoff of another
// key. The Region also loses a clock advance, so the times of its first events mislead.
func afterRecoveries(t *testing.T, test func(t *testing.T, c *bubbletest.Cluster, key string)) {
	for _, empty := range []bool{true, false} {
		t.Run(fmt.Sprint("recovery empty=", empty), func(t *testing.T) {
			shape := operate.Options{Regions: []string{east, west}, Nodes: 1}
			withOptions(t, shape, func(t *testing.T, c *bubbletest.Cluster) {
				us, eu := c.KMS(east), c.KMS(west)
				moved := us.Make(true)
				us.Replicate(moved, eu)
				source := operate.RecoverOptions{Empty: empty}
				if !empty {
					dir := t.TempDir()
					source.Backup, source.Keys = filepath.Join(dir, "backup"), []string{dir}
					must(t, second(c.Backup(t.Context(), east, source.Backup)))
					must(t, c.BackupRing(east, dir))
				}

				must(t, c.AdvanceClock(t.Context(), time.Hour, ignoreDueEvent))
				key := us.Make(true)
				us.Replicate(key, eu)
				us.Promote(moved, eu)
				must(t, second(c.Client().AwaitConverged(t.Context())))

				loseDisk(t, c, east+"/1")
				must(t, second(c.RecoverRegion(t.Context(), east, source)))
				must(t, second(c.Client().AwaitConverged(t.Context())))
				test(t, c, key)
			})
		})
	}
}

// briefHeadings returns the headings of `events --brief` that keep accepts, each after its Region.
func briefHeadings(
	t *testing.T, c *bubbletest.Cluster, q adminapi.EventQuery, keep func(*timeline.Entry) bool,
) (lines []string) {
	var commands plain.Grouper
	must(t, c.Client().Events(t.Context(), nil, q, func(e *timeline.Entry) error {
		command := commands.Add(e)
		brief := command != nil && command.Observable && !command.Continues
		if brief && keep(&command.Heading) {
			lines = append(lines, e.Region+" "+command.Heading.FullText())
		}
		return nil
	}))
	return lines
}

func TestCausePrecedesEffectAcrossRecovery(t *testing.T) {
	sizetest.Slow(t)
	afterRecoveries(t, func(t *testing.T, c *bubbletest.Cluster, key string) {
		want := []string{
			west + " replica is Creating",
			west + " replica is Enabled",
			east + " recovery of the key begins; primary is Creating; key is Disabled; now PRIMARY",
		}
		for _, q := range []adminapi.EventQuery{{}, {Key: key}} {
			got := briefHeadings(t, c, q, func(e *timeline.Entry) bool { return e.Key == key || q.Key != "" })
			if len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
				t.Errorf("with the key filter %q: got %q, want it to start with %q", q.Key, got, want)
			}
		}
	})
}

func TestClockAdvanceIsOneHeading(t *testing.T) {
	withEvacuation(t, 1, func(e *evacuation) {
		t := e.t
		in := &kms.EnableKeyRotationInput{KeyId: &e.keys[0], RotationPeriodInDays: new(int32(90))}
		must(t, second(e.c.KMS(east).EnableKeyRotation(t.Context(), in)))
		must(t, e.c.AdvanceClock(t.Context(), 200*24*time.Hour, ignoreDueEvent))
		must(t, e.c.AdvanceClock(t.Context(), time.Second, ignoreDueEvent))

		for _, region := range []string{east, west} {
			isAdvance := func(e *timeline.Entry) bool { return e.Region == region && e.Type == "ClockAdvanced" }
			if got := briefHeadings(t, e.c, adminapi.EventQuery{}, isAdvance); len(got) != 2 {
				t.Errorf("two advances have the headings %q in %s, want two", got, region)
			}
		}
	})
}

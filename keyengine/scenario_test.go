package keyengine_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestScenarios runs the data-driven tests in testdata/scenarios. Each file has its own fixture and
// uses these commands:
//
//	regions us-east-1 eu-west-1            create the fixture
//	do us-east-1 [as=444455556666] [show]  run one "Operation JSON" request per line; show prints responses
//	record from=A to=B key=$k1 [bare]      deliver the key record; bare omits the key material
//	status from=B to=A key=$k1             deliver a replica's status
//	settle                                 deliver replication messages until the Regions converge
//	wait 7d                                advance every clock, without running scheduled work
//	due us-east-1                          run the scheduled work that is due
//	advance us-east-1 7d                   set one Region's clock offset
//	lag 2m 48h                             set the duration of rotations and the delay of a primary's deletion
//	next us-east-1                         print the upcoming scheduled work
//	managed us-east-1 alias/aws/s3         create an AWS managed key
//	connect us-east-1 [CODE]               complete key store connection changes, failing with CODE if given
//	used us-east-1                         report one "key operation age request-ID" use per line
//	see us-east-1 k/                       print the rows under a prefix
//
// After each step, the indexes, the secrets and a replay of the log are checked against the state.
// Output uses the placeholders $k1 (key ID), $m1 (material ID), $marker and $defaultPolicy. To
// update the files, run with -args -rewrite and review the diff.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := &scenario{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			out := s.run(t, d)
			if s.w != nil {
				s.w.check(t)
			}
			return s.w.shorten(out)
		})
	})
}

type scenario struct{ w *fixture }

func (s *scenario) run(t *testing.T, d *datadriven.TestData) string {
	arg := func(i int) string {
		if i >= len(d.CmdArgs) {
			d.Fatalf(t, "too few arguments")
		}
		return d.CmdArgs[i].Key
	}
	switch d.Cmd {
	case "regions":
		var names []string
		for _, a := range d.CmdArgs {
			names = append(names, a.Key)
		}
		s.w = newFixture(names...)
		return ""
	case "do":
		return s.do(t, d, s.region(t, d, arg(0)))
	case "record", "status":
		return s.deliver(t, d)
	case "settle":
		s.w.converge(t)
		return ""
	case "wait":
		s.w.now += duration(t, d, arg(0))
		return ""
	case "due":
		events, err := s.w.runDue(s.region(t, d, arg(0)))
		return s.formatEvents(t, events, err)
	case "advance":
		dec, err := s.w.decide(s.region(t, d, arg(0)), "", keyengine.AdvanceClock{Offset: duration(t, d, arg(1))})
		return s.formatEvents(t, dec.Events, err)
	case "lag":
		s.w.rotationTime, s.w.deletionDelay = duration(t, d, arg(0)), duration(t, d, arg(1))
		return ""
	case "next":
		return s.next(s.region(t, d, arg(0)))
	case "managed":
		dec, err := s.w.createManaged(s.region(t, d, arg(0)), arg(1))
		return s.formatEvents(t, dec.Events, err)
	case "connect":
		failure := ""
		if len(d.CmdArgs) > 1 {
			failure = arg(1)
		}
		events, err := s.w.finishStoreTransitions(s.region(t, d, arg(0)), failure)
		return s.formatEvents(t, events, err)
	case "used":
		return s.used(t, d, s.region(t, d, arg(0)))
	case "see":
		return s.see(t, s.region(t, d, arg(0)), arg(1))
	}
	d.Fatalf(t, "no command %s", d.Cmd)
	return ""
}

func (s *scenario) region(t *testing.T, d *datadriven.TestData, name string) *testRegion {
	if s.w == nil || s.w.byRegion[name] == nil {
		d.Fatalf(t, "no region %s", name)
	}
	return s.w.byRegion[name]
}

func duration(t *testing.T, d *datadriven.TestData, text string) int64 {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		n, err := strconv.Atoi(days)
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		return int64(n) * day
	}
	length, err := time.ParseDuration(text)
	if err != nil {
		d.Fatalf(t, "%v", err)
	}
	return length.Milliseconds()
}

// do runs one request for each input line and returns the formatted results and events.
func (s *scenario) do(t *testing.T, d *datadriven.TestData, at *testRegion) string {
	acct := account
	d.MaybeScanArgs(t, "as", &acct)
	var out strings.Builder
	for line := range strings.Lines(d.Input) {
		op, body, _ := strings.Cut(strings.TrimSpace(line), " ")
		if body == "" {
			body = "{}"
		}
		reply, events, err := s.w.call(at, acct, op, s.w.expand(body))
		var f *kmsapi.Error
		switch {
		case errors.As(err, &f):
			fmt.Fprintf(&out, "%s\n", f.Error())
			continue
		case err != nil:
			d.Fatalf(t, "%s: %v", line, err)
		case d.HasArg("show") && reply != nil:
			fmt.Fprintf(&out, "%s\n", s.reply(t, reply))
		default:
			fmt.Fprintln(&out, "ok")
		}
		out.WriteString(s.formatEvents(t, events, nil))
	}
	return out.String()
}

// reply formats a response and saves its NextMarker as $marker.
func (s *scenario) reply(t *testing.T, reply any) string {
	if u, ok := reply.(*keyengine.UsableKey); ok {
		return fmt.Sprintf("uses %s with %s, current of %d", u.ARN, u.Current, len(u.Held))
	}
	text := asJSON(t, reply)
	if _, rest, ok := strings.Cut(text, `"NextMarker":"`); ok {
		s.w.names["$marker"], _, _ = strings.Cut(rest, `"`)
		text = strings.ReplaceAll(text, s.w.names["$marker"], "$marker")
	}
	return text
}

func (s *scenario) deliver(t *testing.T, d *datadriven.TestData) string {
	var from, to, key string
	d.ScanArgs(t, "from", &from)
	d.ScanArgs(t, "to", &to)
	d.ScanArgs(t, "key", &key)
	ref := keyengine.Ref{Account: account, KeyID: s.w.expand(key)}
	if d.Cmd == "status" {
		events, err := s.w.sendStatus(s.region(t, d, from), s.region(t, d, to), ref)
		return s.formatEvents(t, events, err)
	}
	events, err := s.w.sendRecord(s.region(t, d, from), s.region(t, d, to), ref, !d.HasArg("bare"))
	return s.formatEvents(t, events, err)
}

// formatEvents formats Region-local events in full, and key family events by name and record
// version.
func (s *scenario) formatEvents(t *testing.T, events []keyengine.Event, err error) string {
	if err != nil {
		return err.Error() + "\n"
	}
	var out strings.Builder
	for _, e := range events {
		name, _, content, err := codec.Describe(codec.Encode(e))
		if err != nil {
			t.Fatal(err)
		}
		if fe, ok := e.(keyengine.FamilyEvent); ok {
			content = nil
			if r, ok := family.WrittenRecord(fe.Event); ok {
				content = fmt.Append(nil, r.Version)
			}
		}
		fmt.Fprintln(&out, strings.TrimRight(fmt.Sprintf("  + %s %s", name, content), " "))
	}
	return out.String()
}

// see formats the row keys under prefix, with the values of aliases and counters.
func (s *scenario) see(t *testing.T, at *testRegion, prefix string) string {
	var out strings.Builder
	for k, v := range at.rows.Scan([]byte(s.w.expand(prefix)), nil) {
		fmt.Fprintf(&out, "%q", k)
		switch {
		case strings.HasPrefix(prefix, "a/") && len(v) > 0:
			var a keyengine.Alias
			if err := canonical.Unmarshal(v, &a); err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&out, " %s", a.KeyID)
		case strings.HasPrefix(prefix, "c/"):
			fmt.Fprintf(&out, " %x", v)
		}
		out.WriteString("\n")
	}
	return out.String()
}

// next formats the Region's clock offset and upcoming scheduled work.
func (s *scenario) next(at *testRegion) string {
	var out strings.Builder
	fmt.Fprintf(&out, "offset %v\n", time.Duration(at.view().ClockOffset())*time.Millisecond)
	for w := range at.view().ScheduledWork(s.w.time(at)) {
		fmt.Fprintf(&out, "in %v: %s of %s\n", time.Duration(w.At-s.w.time(at))*time.Millisecond, w.Description, w.Ref.KeyID)
	}
	return out.String()
}

package family

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestScenarios runs the scripts in testdata and compares the resulting events with golden output.
// Each script line is one command in a Region or one message delivery. Run with -rewrite to update
// the output, then review the diff.
//
//	A create m1            create a key in Region A; options: single, external
//	A replicate B          client command; also update-primary B, rotate m2, set-rotation 90,
//	                       enable, disable, schedule-deletion 7, cancel-deletion
//	A rotate-slowly m2     start an on-demand rotation that takes one hour
//	A import m1 new        import key material; a number sets the expiry in days
//	A delete-material m1   delete imported key material
//	A fence B              operator command; also promote
//	A finish               run FinishCreate
//	A tick                 run Tick
//	wait 7d                advance the clock by days (d) or hours (h)
//	A -> B record          deliver A's record with the key material that B lacks; options:
//	                       bare (no key material), refuse (B declines the request)
//	A -> B status          deliver A's status
//	A -> B record as old   delay the message until "deliver old"
//	forget A               erase A's state; "save A" and "restore A" back it up and restore it
//	reborn A               start A's next life
//	A -> B question        send a recovery query to B; "as" delays the response
//	A meets B              let A and B learn each other's life
//	show A B               print the Regions' states
//	owes                   print all obligations (pending messages)
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd != "story" {
				d.Fatalf(t, "unknown directive %s", d.Cmd)
			}
			return runScript(t, d.Input)
		})
	})
}

const hour = int64(60 * 60 * 1000)

// fixture simulates one key in several Regions, with a manual clock and manual message delivery.
type fixture struct {
	t          testing.TB
	now        int64
	regions    map[string]*MemberState
	delayed    map[string]message
	saved      map[string]MemberState
	lives      map[string]uint64            // each Region's life; absent means 1
	knownLives map[string]map[string]uint64 // for each Region, the lives that it knows of its peers
	out        strings.Builder
}

type message struct {
	from, to string
	life     uint64 // the sender's life
	command  Command
	then     Command // in a recovery response, the Hear that follows the record
}

func newFixture(t testing.TB) *fixture {
	return &fixture{
		t: t, now: 1_700_000_000_000, regions: map[string]*MemberState{}, delayed: map[string]message{}, saved: map[string]MemberState{},
		lives: map[string]uint64{}, knownLives: map[string]map[string]uint64{},
	}
}

// runScript executes a scenario script and returns its transcript.
func runScript(t testing.TB, script string) string {
	s := newFixture(t)
	for line := range strings.Lines(script) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		s.out.WriteString(line + "\n")
		s.step(strings.Fields(line))
	}
	return s.out.String()
}

func (f *fixture) step(words []string) {
	switch {
	case words[0] == "wait":
		f.wait(words[1])
	case words[0] == "deliver":
		f.deliver(f.delayed[words[1]])
	case words[0] == "forget":
		f.regions[words[1]] = nil
	case words[0] == "save":
		f.saved[words[1]] = *f.local(words[1])
	case words[0] == "restore":
		*f.local(words[1]) = f.saved[words[1]]
	case words[0] == "show":
		for _, name := range words[1:] {
			f.printf("%s", f.show(name))
		}
	case words[0] == "owes":
		f.printObligations()
	case words[0] == "reborn":
		f.startLife(words[1])
	case words[1] == "meets":
		f.learnLife(words[0], words[2], f.life(words[2]))
		f.learnLife(words[2], words[0], f.life(words[0]))
	case words[1] == "->" && words[3] == "question":
		f.query(words[0], words[2], words[4:])
	case words[1] == "->":
		f.send(words[0], words[2], words[3], words[4:])
	default:
		f.apply(words[0], f.command(words[1:]))
	}
}

func (f *fixture) printf(format string, args ...any) {
	f.out.WriteString("    " + fmt.Sprintf(format, args...) + "\n")
}

func (f *fixture) local(name string) *MemberState {
	if f.regions[name] == nil {
		f.regions[name] = &MemberState{}
	}
	return f.regions[name]
}

func (f *fixture) wait(span string) {
	n, err := strconv.ParseInt(span[:len(span)-1], 10, 64)
	if err != nil {
		f.t.Fatalf("wait %s: %v", span, err)
	}
	if strings.HasSuffix(span, "d") {
		n *= 24
	}
	f.now += n * hour
}

func (f *fixture) apply(name string, c Command) {
	l := f.local(name)
	events, err := Decide(f.env(name), l, c)
	if err != nil {
		f.printf("rejected: %v", err)
		return
	}
	for _, e := range events {
		Evolve(name, l, e)
		f.printf("%s", Describe(e))
	}
	if len(events) == 0 {
		f.printf("nothing")
	}
}

func (f *fixture) command(words []string) Command {
	arg := ""
	if len(words) > 1 {
		arg = words[1]
	}
	switch words[0] {
	case "create":
		return newKey(arg, words[1:])
	case "replicate":
		return Replicate{To: arg, Init: Init{Description: "for " + arg}}
	case "update-primary":
		return UpdatePrimary{To: arg}
	case "rotate":
		return Rotate{Material: material(arg), Type: OnDemand}
	case "rotate-slowly":
		return Rotate{Material: material(arg), Type: OnDemand, Duration: hour}
	case "rotate-automatically":
		return Rotate{Material: material(arg), Type: Automatic}
	case "set-rotation":
		days := uint16(f.number(arg))
		return SetRotation{Rotation: Rotation{Enabled: days > 0, PeriodDays: days, NextAt: f.now + int64(days)*day}}
	case "schedule-deletion":
		return ScheduleDeletion{WindowDays: uint16(f.number(arg))}
	case "import":
		return f.importCommand(arg, words[2:])
	case "delete-material":
		return DeleteMaterial{Material: material(arg)}
	case "fence":
		return FenceLost{Region: arg}
	}
	c, ok := map[string]Command{
		"enable": Enable{}, "disable": Disable{}, "cancel-deletion": CancelDeletion{},
		"promote": ForcePromote{}, "tick": Tick{}, "finish": FinishCreate{},
	}[words[0]]
	if !ok {
		f.t.Fatalf("unknown script command %q", words)
	}
	return c
}

func (f *fixture) importCommand(name string, options []string) Command {
	c := ImportMaterial{Import: Import{ID: material(name)}}
	for _, option := range options {
		if option == "new" {
			c.New = true
			continue
		}
		c.Import.Expires, c.Import.ValidTo = true, f.now+int64(f.number(option))*day
	}
	return c
}

func (f *fixture) number(word string) int {
	n, err := strconv.Atoi(word)
	if err != nil {
		f.t.Fatal(err)
	}
	return n
}

func newKey(arg string, options []string) Create {
	c := Create{Record: Record{Partition: "meridian", Account: "111122223333", KeyID: "mrk-1", Multi: true, Origin: "AWS_KMS"}}
	switch {
	case slices.Contains(options, "external"):
		c.Record.Origin = "EXTERNAL"
		return c
	case slices.Contains(options, "single"):
		c.Record.Multi = false
	}
	c.Material = material(arg)
	return c
}

// material returns the material ID for a script name: "m1" has the first byte 0xa1, and so on.
func material(name string) MaterialID {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, "m"), 16, 4)
	if err != nil {
		panic(err)
	}
	return MaterialID{0xa0 + byte(n)}
}

func (f *fixture) send(from, to, kind string, options []string) {
	l := f.local(from)
	x := message{from: from, to: to, life: f.life(from)}
	switch kind {
	case "record":
		c := ReceiveRecord{From: from, Record: l.Record, Certificates: l.Certificates}
		if !slices.Contains(options, "bare") {
			c.Materials = MaterialsToSend(from, l, Obligation{To: to, Kind: SendRecord})
		}
		if slices.Contains(options, "refuse") {
			c.RejectReason = "quota exceeded"
		}
		x.command = c
	case "status":
		c := ReceiveStatus{Status: StatusOf(from, l)}
		if !slices.Contains(options, "bare") {
			c.Materials = MaterialsToSend(from, l, Obligation{To: to, Kind: SendStatus})
		}
		x.command = c
	}
	if i := slices.Index(options, "as"); i >= 0 {
		f.delayed[options[i+1]] = x
		return
	}
	f.deliver(x)
}

// deliver applies a message at its destination, and notes in the transcript if the sender's key
// record is stale.
func (f *fixture) deliver(m message) {
	if m.command == nil {
		f.t.Fatal("no delayed message has that name")
	}
	if m.life < f.knownLives[m.to][m.from] {
		f.printf("dropped: sent in an earlier life")
		return
	}
	f.learnLife(m.to, m.from, m.life)
	f.apply(m.to, m.command)
	if m.then != nil {
		f.apply(m.to, m.then)
	}
	version := Version{}
	switch c := m.command.(type) {
	case ReceiveRecord:
		version = c.Record.Version
	case ReceiveStatus:
		version = c.Status.Applied
	}
	if l := f.local(m.to); SenderIsStale(l, version) {
		f.printf("responds with newer record %v", l.Record.Version)
	}
}

func (f *fixture) show(name string) string {
	l := f.local(name)
	if l.Record.Version.IsZero() {
		return name + ": no key"
	}
	role := "replica"
	if IsPrimary(name, l) {
		role = "primary"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %v", name, l.State)
	for _, flag := range []struct {
		set  bool
		text string
	}{{l.Suspended, " suspended"}, {l.Live(), " " + role}, {l.Updating, " updating"}, {l.Live() && !l.Complete, " incomplete"}, {l.Orphan, " orphan"}, {l.Halted != "", " halted"}} {
		if flag.set {
			b.WriteString(flag.text)
		}
	}
	fmt.Fprintf(&b, ", record %v of %s, primary %s", l.Record.Version, l.Record.Writer, l.Record.Primary)
	if !l.Record.Current.IsZero() {
		b.WriteString(", uses" + shortIDs([]MaterialID{l.Record.Current}))
	}
	fmt.Fprintf(&b, ", holds%s", shortIDs(l.Held))
	if len(l.Awaits) > 0 {
		fmt.Fprintf(&b, ", awaits %s", strings.Join(l.Awaits, " "))
	}
	return b.String()
}

func (f *fixture) printObligations() {
	names := make([]string, 0, len(f.regions))
	for name := range f.regions {
		names = append(names, name)
	}
	slices.Sort(names)
	nothing := true
	for _, name := range names {
		for _, o := range Obligations(name, f.regions[name]) {
			kind := map[MessageKind]string{SendRecord: "record", SendStatus: "status", SendQuery: "question"}[o.Kind]
			f.printf("%s must send %s its %s with%s", name, o.To, kind, shortIDs(MaterialsToSend(name, f.regions[name], o)))
			nothing = false
		}
	}
	if nothing {
		f.printf("nothing to send")
	}
}

package region_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// This file runs the real handlers and the real proposer on immutable states, for the tests in interleave_test.go.

// Indexes of interleavedRegions. Requests are interrupted only in the local Region.
const (
	localRegion = iota
	peerRegion
	absentRegion // has no node, and agrees to nothing
)

var interleavedRegions = []string{"us-east-1", "eu-west-1", "ap-south-1"}

func placeOf(index int) keyengine.Place {
	return keyengine.Place{Partition: "aws", Region: interleavedRegions[index], DropIn: true}
}

// A checkpoint is an immutable state of two single-node Regions. Time passes only with log records, and random values
// depend only on the action that generates them. Equal orders of commits therefore lead to equal checkpoints.
type checkpoint struct {
	*environment
	rows [2]*rows.Memory
	seq  uint64
	now  int64 // Unix milliseconds

	compared [2]map[string]string // the rows without their random parts
	results  map[*action]result   // memoizes after
}

// An environment is what all checkpoints of a test share.
type environment struct {
	ring       *keyring.Ring
	directory  *identity.Directory
	settings   *replication.LiveSettings
	recordTime int64 // milliseconds that pass with each log record that has events
}

// A result is what a client sees of an action, and the state after it.
type result struct {
	state    *checkpoint
	out      any
	err      error
	response string   // out or err, without random parts
	hsmKeys  int      // keys that the action has left in the HSM
	reads    []string // see execution.reads
}

// after returns the result of a if nothing interrupts it.
func (c *checkpoint) after(a *action) result {
	r, known := c.results[a]
	if !known {
		r = newExecution(c, a.region, c.ring).perform(a)
		c.results[a] = r
	}
	return r
}

// equal reports whether both Regions have the same rows in c and other.
func (c *checkpoint) equal(other *checkpoint) bool {
	return c == other || slices.EqualFunc(c.compared[:], other.compared[:], maps.Equal)
}

// changedRows returns the keys of the local Region's rows that differ between c and other.
func (c *checkpoint) changedRows(other *checkpoint) (keys [][]byte) {
	before, after := c.compared[localRegion], other.compared[localRegion]
	for key, value := range before {
		if now, kept := after[key]; !kept || now != value {
			keys = append(keys, []byte(key))
		}
	}
	for key := range after {
		if _, existed := before[key]; !existed {
			keys = append(keys, []byte(key))
		}
	}
	return keys
}

// erasedLeaves returns the wrapping keys of the secrets that the local Region has in c, but not in later.
func (c *checkpoint) erasedLeaves(later *checkpoint) []uint64 {
	kept := slices.Collect(later.view(localRegion).Leaves())
	all := slices.Collect(c.view(localRegion).Leaves())
	return slices.DeleteFunc(all, func(leaf uint64) bool { return slices.Contains(kept, leaf) })
}

func (c *checkpoint) view(index int) *keyengine.View {
	return keyengine.NewView(c.rows[index], placeOf(index))
}

// damage returns what `meridian verify`, crypto-shredding or another Region would object to.
func (c *checkpoint) damage() (problems []string) {
	for index, stored := range c.rows {
		view := c.view(index)
		problems = append(problems, keyengine.CheckIndexes(stored, placeOf(index))...)
		for _, member := range view.Families() {
			if err := member.Record.Validate(); err != nil {
				problems = append(problems, err.Error())
			}
		}

		used := map[uint64]bool{}
		for _, id := range view.Materials() {
			leaf, _, ok := view.Secret(id)
			switch {
			case !ok:
				problems = append(problems, "key material is missing")
			case used[leaf]:
				problems = append(problems, "two secrets share a wrapping key")
			default:
				used[leaf] = true
			}
		}
		if len(slices.Collect(view.Leaves())) > len(used) {
			problems = append(problems, "a secret belongs to no key")
		}
	}
	return problems
}

// apply returns the checkpoint after a Region has applied a log entry.
func (c *checkpoint) apply(index int, entry []byte) (*checkpoint, *eventlog.Record, error) {
	domain := region.Domain{Place: placeOf(index)}
	encoded, secrets, err := domain.Split(entry)
	if err != nil {
		return nil, nil, err
	}
	record, err := domain.Decode(encoded)
	if err != nil {
		return nil, nil, err
	}

	stored := new(rows.Memory)
	for key, value := range c.rows[index].Scan(nil, nil) {
		stored.Put(key, value)
	}
	for _, s := range secrets {
		stored.Put(keyengine.SecretKey(s.ID), canonical.Marshal(keyengine.SecretRow{Leaf: s.Leaf, Wrapped: s.Wrapped}))
	}
	if err := domain.Evolve(stored, 0, record); err != nil {
		return nil, nil, err
	}

	next := *c
	next.rows[index] = stored
	next.seq++
	if len(record.Events) > 0 {
		next.now += c.recordTime
	}
	next.compared[index] = comparedRows(stored, next.view(index))
	next.results = map[*action]result{}
	return &next, record, nil
}

// comparedRows returns the rows in stored without their random parts.
func comparedRows(stored *rows.Memory, view *keyengine.View) map[string]string {
	compared := map[string]string{}
	for key, value := range stored.Scan(nil, nil) {
		ref, _ := keyengine.FamilyOfRow(key)
		switch {
		case key[0] == 'd': // the stored responses, which are compared as responses
		case key[0] == 'm': // a secret, whose wrapping is random
			compared[string(key)] = ""
		case key[0] == 'f' && strings.HasPrefix(ref.KeyID, "mrk-"):
			member, _ := view.Family(ref)
			compared[string(key)] = withoutRandomFields(member)
		default:
			compared[string(key)] = string(value)
		}
	}
	return compared
}

// randomFields matches the JSON fields that differ between equivalent executions: the output of randomized algorithms,
// and what records the time at which a handler began, such as the encoded Caller of a cross-Region request.
var randomFields = regexp.MustCompile(`"(Signature|PublicKey|PrivateKey\w+|SharedSecret\w*|` +
	`ImportToken|GrantToken|ParametersValidTo|Caller)":("[^"]*"|[\d.e+]+)`)

func withoutRandomFields(v any) string { return randomFields.ReplaceAllString(asText(v), "$1") }

// Entries of execution.reads that are not rows.
const (
	readOfClock    = "the clock"
	readOfPosition = "the log position"
)

// An execution is a new node of one Region that performs actions. It is that node's store, log, relay and source of
// randomness, and so sees each of its reads.
type execution struct {
	eventlog.Log // nil; a Manual calls only the methods below
	region.Relay // likewise

	state   *checkpoint
	region  int
	ring    *keyring.Ring
	node    region.Manual
	inbox   replication.Region // receives what the other Region sends
	current *action
	hsmKeys map[*action]int

	// reads lists what the handler has read: row keys, prefixes of scans, readOfClock and readOfPosition. The
	// proposer's reads do not count, because nothing can commit during a batch.
	reads      []string
	afterRead  func(n int) // if set, is called after the read with index n
	muted      bool        // the node is starting or applying a record, so its reads are not the handler's
	groupSizes []int       // commands in each log record
}

func newExecution(state *checkpoint, index int, ring *keyring.Ring) *execution {
	e := &execution{state: state, region: index, ring: ring, hsmKeys: map[*action]int{}, muted: true}
	e.node = region.NewManual(region.Config{
		Place:          placeOf(index),
		Regions:        interleavedRegions,
		Nodes:          1,
		Store:          e,
		Log:            e,
		Ring:           ring,
		Primitives:     builtin.Set(),
		Generator:      generator{w: new(fixture)},
		KeyManagers:    e.openManager,
		Random:         e,
		Wall:           e.wall,
		Directory:      func() *identity.Directory { return state.directory },
		SupportedLevel: newestLevel,
		Replication:    state.settings,
		NewRelay: func(inbox replication.Region) region.Relay {
			e.inbox = inbox
			return e
		},
		Logger: slog.New(slog.DiscardHandler),
	}, func() bool { return false }) // there is always a leader, so nothing needs a second attempt
	e.muted = false
	return e
}

// perform runs a to its end. A panic becomes its error.
func (e *execution) perform(a *action) (r result) {
	defer func() {
		if p := recover(); p != nil {
			r.err = fmt.Errorf("panic: %v", p)
		}
		r.state = e.state
		r.hsmKeys = e.hsmKeys[a]
		r.reads = e.reads
		r.response = withoutRandomFields(r.out)
		if r.err != nil {
			r.response = r.err.Error()
		}
	}()
	e.current = a
	r.out, r.err = a.do(e, a)
	return r
}

// noteRead records a read, and lets other actions commit. It keeps the row cache empty, so that no read is missed.
func (e *execution) noteRead(what string) {
	if e.muted || e.node.Proposing() {
		return
	}
	e.node.ForgetRows()
	e.reads = append(e.reads, what)
	if e.afterRead != nil {
		e.afterRead(len(e.reads) - 1)
	}
}

// moveTo lets the node apply the changes that lead to the state next. If it has a key ring of its own, it also shreds
// the key material that they erase.
func (e *execution) moveTo(next *checkpoint) {
	changed := e.state.changedRows(next)
	var erased []uint64
	if e.ring != e.state.ring {
		erased = e.state.erasedLeaves(next)
	}

	e.state = next
	e.muted = true
	e.node.ForgetRows()
	e.node.OnApply(changed, erased, 0, false)
	e.muted = false
}

// cloneRing returns a copy of ring in which a node can destroy wrapping keys.
func cloneRing(ring *keyring.Ring) (*keyring.Ring, error) {
	root, keystore, err := ring.Files(nil, rand.Reader)
	if err != nil {
		return nil, err
	}
	return keyring.ReadFiles(root, keystore, nil)
}

// wall dates each log record later than every read that precedes it.
func (e *execution) wall() time.Time {
	if !e.muted && e.node.Proposing() {
		return time.UnixMilli(e.state.now + 1)
	}
	defer e.noteRead(readOfClock)
	return time.UnixMilli(e.state.now)
}

// Read fills b with bytes that depend only on the current action.
func (e *execution) Read(b []byte) (int, error) {
	seed := sha256.Sum256([]byte(e.current.name))
	return copy(b, bytes.Repeat(seed[:], len(b)/len(seed)+1)), nil
}

// observedRows is a snapshot whose reads count as those of an execution.
type observedRows struct {
	e    *execution
	rows *rows.Memory
}

func (o observedRows) Get(key []byte) ([]byte, bool) {
	defer o.e.noteRead(string(key))
	return o.rows.Get(key)
}

func (o observedRows) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	defer o.e.noteRead(string(prefix))
	return o.rows.Scan(prefix, after)
}

func (e *execution) latest() observedRows { return observedRows{e, e.state.rows[e.region]} }

// The methods of region.Store.

func (e *execution) Get(key []byte) ([]byte, bool) { return e.latest().Get(key) }

func (e *execution) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return e.latest().Scan(prefix, after)
}
func (e *execution) View(f func(rows.Reader))                { f(e.latest()) }
func (e *execution) Applied() eventlog.Position              { return eventlog.Position{Seq: e.state.seq} }
func (e *execution) Time() int64                             { return e.state.now }
func (*execution) WaitApplied(context.Context, uint64) error { return nil }
func (*execution) StateHash() eventlog.StateHash             { return eventlog.StateHash{} }
func (*execution) Life() uint64                              { return 1 }
func (*execution) CreatedAt() int64                          { return 1 }

func (e *execution) Seq() uint64 {
	defer e.noteRead(readOfPosition)
	return e.state.seq
}

// The methods of eventlog.Log.

func (*execution) Term() uint64                       { return 1 }
func (*execution) VerifyLeader(context.Context) error { return nil }
func (*execution) Leadership() eventlog.Leadership    { return eventlog.Leadership{Leader: true, Term: 1} }

func (e *execution) Append(_ context.Context, entry []byte) (eventlog.Position, error) {
	next, record, err := e.state.apply(e.region, entry)
	if err != nil {
		return eventlog.Position{}, err
	}
	e.groupSizes = append(e.groupSizes, len(record.Commands))
	e.moveTo(next)
	return e.Applied(), nil
}

// The methods of region.Relay.

func (*execution) Changed(int64, ...keyengine.Ref) {}
func (*execution) Lag() []relay.Lag                { return nil }
func (*execution) TimeMoved()                      {}
func (*execution) LevelRaised()                    {}

func (*execution) AwaitDelivery(context.Context, string, keyengine.Ref) {}
func (*execution) HandoffProgress(keyengine.Ref) (int64, bool)          { return 0, true }
func (*execution) LinkTrace(string, ...string)                          {}

func (e *execution) Precheck(ctx context.Context, dst string, query replication.PrecheckRequest) (bool, *kmsapi.Error) {
	index := slices.Index(interleavedRegions, dst)
	if index == absentRegion {
		return false, nil
	}
	apiErr := newExecution(e.state, index, e.state.ring).inbox.Precheck(ctx, query)
	return apiErr == nil, apiErr
}

// receive commits the key records and status reports that the other Region has for this one.
func (e *execution) receive() error {
	ctx := context.Background()
	from, to := interleavedRegions[1-e.region], interleavedRegions[e.region]
	sender := e.state.view(1 - e.region)
	var errs []error
	for ref, member := range sender.Families() {
		obligation := family.Obligation{To: to, Kind: family.SendRecord}
		if slices.Contains(family.Obligations(from, member), obligation) {
			command := keyengine.ReceiveRecord{Record: member.Record, Certificates: member.Certificates}
			var secrets []eventlog.Secret
			for _, id := range family.MaterialsToSend(from, member, obligation) {
				leaf, wrapped, _ := sender.KeySecret(ref, id)
				command.Materials = append(command.Materials, keyengine.NewMaterial{ID: id})
				secrets = append(secrets, eventlog.Secret{ID: id, Leaf: leaf, Wrapped: wrapped})
			}
			errs = append(errs, e.inbox.Propose(ctx, command, secrets))
			errs = append(errs, e.inbox.Propose(ctx, keyengine.FinishCreate{Ref: ref}, nil))
		}
		if family.SendsStatusTo(from, member) == to {
			command := keyengine.ReceiveStatus{Ref: ref, Status: family.StatusOf(from, member)}
			errs = append(errs, e.inbox.Propose(ctx, command, nil))
		}
	}
	return errors.Join(errs...)
}

// inactiveCluster is a CloudHSM cluster that works only for the action that moves a key store to it.
const inactiveCluster = "cluster-2abinactive"

// openManager returns a key manager that accepts every credential.
func (e *execution) openManager(s keymanager.Settings) keymanager.Manager {
	backend := newFakeBackend()
	backend.secret = ""
	backend.keys[hsmKeyID] = true
	backend.keys[otherHSMKeyID] = true
	if s.Cluster == inactiveCluster && !e.current.selectsCluster {
		backend.failure[0] = keymanager.ClusterNotActive
	}
	return countingManager{backend.factory(0)(s), e}
}

// The IDs of HSM keys do not depend on the order of requests. Only another attempt of a request gets otherHSMKeyID.
const hsmKeyID, otherHSMKeyID = "hsm-key", "other-hsm-key"

// countingManager counts the keys that each action creates in the HSM and does not delete. Its random
// bytes are zero.
type countingManager struct {
	keymanager.Manager
	e *execution
}

func (m countingManager) NewKey(ctx context.Context) (string, error) {
	if _, err := m.Manager.NewKey(ctx); err != nil {
		return "", err
	}
	m.e.hsmKeys[m.e.current]++
	if m.e.current.name == otherAttemptName {
		return otherHSMKeyID, nil
	}
	return hsmKeyID, nil
}

func (countingManager) Random(_ context.Context, n int) ([]byte, error) { return make([]byte, n), nil }

func (m countingManager) DeleteKey(context.Context, string) error {
	m.e.hsmKeys[m.e.current] = max(0, m.e.hsmKeys[m.e.current]-1) // it may be deleting an older key
	return nil
}

package region

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/eventlog/panics"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/lease"
	"github.com/meridian-kms/meridian/replication/trace"
)

// Limits of the proposer.
const (
	maxWaiting     = 256     // commands that wait for a decision; one more is throttled
	maxBatch       = 128     // commands of one record
	maxRecordBytes = 1 << 20 // of events, replies and secrets, after which a record takes no further command
	maxSecrets     = 512     // likewise; a command brings a few, a relay's 64
	hashEvery      = 1024    // records between two that state the digest
)

// A record answers many callers at once, whose next commands come soon after, one behind the other. Where there are many,
// the next record waits for most of them. Else the first ones would be written alone, and all others wait for that.
const (
	many   = 8
	linger = 500 * time.Microsecond // is how long a record waits for one more command, at most
)

// errTooMany is the fault of a command that found the queue full.
var errTooMany = &kmsapi.Fault{
	Code:    kmsapi.ThrottlingException,
	Message: "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.",
}

// proposal is one command on its way into the log.
type proposal struct {
	dedup   []byte // nil: not remembered
	facts   keyengine.Facts
	command keyengine.Command
	secrets []eventlog.Secret // of the materials in command
	done    chan outcome      // gets exactly one outcome
	traced  context.Context   // the trace that it is part of; nil: none
}

// outcome is what became of a proposal.
type outcome struct {
	reply any    // the decision's reply, or json.RawMessage where an earlier attempt's was remembered
	seq   uint64 // of the record; of the applied state where nothing was appended
	err   error
}

// proposer decides commands for one term of leadership. It is one goroutine: it takes what waits,
// decides each command against the applied state plus the events of those before it, appends one
// record, waits until it is applied and answers all. One record is in flight at a time.
type proposer struct {
	term  uint64
	place keyengine.Place
	state rows.Reader
	cache keyengine.RowCache
	log   eventlog.Log
	now   func(last int64) int64
	last  int64 // Region time of the newest record
	slog  *slog.Logger
	hash  func() eventlog.StateHash
	// applied is the position of this node's state.
	applied func() eventlog.Position

	hashEvery uint64

	newest atomic.Uint64 // number of the newest record that was on its way into the log; 0: none was
	// announce returns when a record that makes a change may be appended; nil: at once. After an error it must not be.
	announce func(seq uint64, change lease.Change) error

	ring    *keyring.Ring
	binding func(ref keyengine.Ref, id family.MaterialID, spec string) keyring.Binding

	callers int // that the last record answered, and that waited then

	inPlace   bool // the caller of submit decides: see Still
	queue     chan *proposal
	stopped   chan struct{} // closed when no proposal will be decided any more
	turnedOff *atomic.Uint64
	leaving   *atomic.Pointer[eventlog.Link]        // the last record that the event log can do without: see Archived
	observe   func(Round)                           // nil: rounds are not reported
	caused    func(parent string, keyIDs ...string) // names the trace that changes keys; nil: traces are not followed
}

// firstLeaf is the first leaf for materials of this term. No other leader uses one from there on: what a deposed one has
// written, and what never counted, is wrapped under keys that nothing else needs.
func (p *proposer) firstLeaf() uint64 { return p.term * keyring.FirstLeaf }

// submit decides p. Its errors are a *kmsapi.Fault, or one of eventlog's with their meaning.
func (p *proposer) submit(ctx context.Context, pr *proposal) outcome {
	ctx, span := trace.Start(ctx, "decide")
	if span.Recording() {
		pr.traced = trace.Detach(ctx)
		span.Text("meridian.operation", pr.command.Operation())
		span.Text("meridian.request_id", pr.facts.RequestID)
	}
	o := p.await(ctx, pr)
	span.Number("meridian.seq", int64(o.seq))
	span.End(o.err)
	return o
}

// await puts p into the queue and waits for its outcome.
func (p *proposer) await(ctx context.Context, pr *proposal) outcome {
	pr.done = make(chan outcome, 1)
	if p.inPlace {
		_, _ = p.round(pr) // its error is in the outcome
		return <-pr.done
	}
	select {
	case <-p.stopped:
		return outcome{err: eventlog.ErrNotLeader}
	case p.queue <- pr:
	default:
		p.turnedOff.Add(1)
		return outcome{err: errTooMany}
	}
	select {
	case o := <-pr.done:
		return o
	case <-ctx.Done():
		return outcome{err: fmt.Errorf("%w: %w", eventlog.ErrUnknown, ctx.Err())}
	case <-p.stopped:
	}
	select { // an answer given before the proposer stopped counts
	case o := <-pr.done:
		return o
	default:
		return outcome{err: eventlog.ErrNotLeader} // it was never taken from the queue
	}
}

// run decides until ctx ends or the outcome of a record is unknown.
func (p *proposer) run(ctx context.Context) {
	defer close(p.stopped)
	var next *proposal
	for {
		if next == nil {
			select {
			case <-ctx.Done():
				return
			case next = <-p.queue:
			}
		}
		var err error
		if next, err = p.round(next); err != nil {
			p.slog.Info("proposer stops", "term", p.term, "err", err)
			return
		}
	}
}

// round makes one record of first and what else waits, up to a command that needs a record of its own,
// which it returns. An error ends the term: what the log holds is not known any more.
func (p *proposer) round(first *proposal) (next *proposal, err error) {
	b := newBatch(p)
	defer func() { p.callers = len(b.taken) + len(p.queue) }()
	for pr := first; pr != nil; {
		if b.collides(pr) {
			return pr, b.commit()
		}
		b.add(pr)
		pr = nil
		if len(b.taken) < maxBatch && b.bytes < maxRecordBytes && len(b.secrets) < maxSecrets {
			pr = p.next(len(b.taken))
		}
	}
	return nil, b.commit()
}

// next returns a further command for a record that has some; nil: the record is to be written.
func (p *proposer) next(taken int) *proposal {
	select {
	case pr := <-p.queue:
		return pr
	default:
	}
	if p.callers < many || taken >= p.callers {
		return nil
	}
	patience := time.NewTimer(linger)
	defer patience.Stop()
	select {
	case pr := <-p.queue:
		return pr
	case <-patience.C:
		return nil
	}
}

// batch is a record being made.
type batch struct {
	p       *proposer
	overlay *rows.Overlay
	view    *keyengine.View
	record  eventlog.Record
	secrets []eventlog.Secret
	bytes   int
	taken   []*proposal
	results []outcome         // at the same places
	replies map[string][]byte // to the commands of the record, by de-duplication key
	began   time.Time
	spans   []trace.Span // of the append, one in each trace that the record is part of
}

func newBatch(p *proposer) *batch {
	overlay := rows.NewOverlay(rows.NewOnce(p.state))
	return &batch{
		p: p, overlay: overlay, view: keyengine.NewestView(overlay, p.place, p.cache), began: time.Now(),
		replies: map[string][]byte{},
		record:  eventlog.Record{Version: eventlog.RecordVersion, Term: p.term, At: p.now(p.last)},
	}
}

// collides reports whether pr brings a secret that a command of the record brought or erased before it.
// A store takes all secrets of a record before its events, so within one record the secret that comes
// back would be lost.
func (b *batch) collides(pr *proposal) bool {
	for _, s := range pr.secrets {
		key := keyengine.SecretKey(s.ID)
		_, stored := b.p.state.Get(key)
		_, kept := b.overlay.Get(key)
		if stored && !kept || slices.ContainsFunc(b.secrets, func(other eventlog.Secret) bool { return other.ID == s.ID }) {
			return true
		}
	}
	return false
}

// add decides pr against the state plus the batch so far.
func (b *batch) add(pr *proposal) {
	b.taken = append(b.taken, pr)
	b.results = append(b.results, b.decide(pr))
}

func (b *batch) decide(pr *proposal) (o outcome) {
	defer func() {
		if v := recover(); v != nil { // a defect of the engine: one caller sees it, the Region goes on
			b.p.slog.Error("decision panicked", "operation", pr.command.Operation(), "requestId", pr.facts.RequestID, panics.Details(v))
			o = outcome{err: kmsapi.Errorf(kmsapi.KMSInternalException, "%s could not be decided.", pr.command.Operation())}
		}
	}()
	if pr.dedup != nil {
		if reply, ok := b.replies[string(pr.dedup)]; ok {
			return outcome{reply: json.RawMessage(reply)}
		}
		if operation, reply, ok := b.view.Remembered(pr.dedup); ok && operation == pr.command.Operation() {
			return outcome{reply: json.RawMessage(reply)}
		}
	}
	pr.facts.Now = b.record.At
	if b.view.Level() >= keyengine.Level12 {
		pr.facts.Leaf = b.p.firstLeaf()
	}
	d, err := keyengine.Decide(b.view, pr.facts, pr.command)
	if err != nil {
		return outcome{err: err}
	}
	return b.take(pr, d)
}

// take puts a decision into the record, or fails and leaves the batch as it was.
func (b *batch) take(pr *proposal, d keyengine.Decision) outcome {
	command := eventlog.Command{
		RequestID: pr.facts.RequestID, Operation: pr.command.Operation(), Caller: pr.facts.Caller.ARN, Events: len(d.Events),
	}
	var reply []byte
	if pr.dedup != nil {
		var err error
		if reply, err = remembered(d.Reply); err != nil {
			return outcome{err: fmt.Errorf("reply of %s: %w", pr.command.Operation(), err)}
		}
		command.Dedup, command.Reply = pr.dedup, canonical.Marshal(reply)
	}
	encoded := make([]eventlog.Event, len(d.Events))
	for i, e := range d.Events {
		encoded[i] = codec.Encode(e)
		if needs, has := codec.Level(encoded[i]), b.view.Level(); needs > 1 && needs > has { // nodes that do not know it would stop
			return outcome{err: kmsapi.Errorf(kmsapi.KMSInternalException, "%s needs feature level %d, Region %s has %d.", pr.command.Operation(), needs, b.p.place.Region, has)}
		}
	}
	secrets, err := b.wrap(pr.secrets, d.Materials)
	if err != nil {
		return outcome{err: err}
	}
	b.overlay.Take(d.Changes) // nothing fails any more
	if pr.dedup != nil {
		b.replies[string(pr.dedup)] = reply
	}
	for _, e := range encoded {
		b.bytes += len(e.Body)
	}
	b.bytes += len(command.Reply)
	b.follow(pr, encoded)
	b.record.Events = append(b.record.Events, encoded...)
	b.record.Commands = append(b.record.Commands, command)
	for _, s := range secrets {
		b.bytes += len(s.Wrapped)
	}
	b.secrets = append(b.secrets, secrets...)
	return outcome{reply: d.Reply}
}

// remembered is a reply in the form in which the log has always had it: with escapes for HTML.
func remembered(reply any) ([]byte, error) {
	if text, ok := kmsapi.Append(make([]byte, 0, 1<<10), reply); ok && !bytes.ContainsAny(text, "<>&") {
		return text, nil
	}
	return json.Marshal(reply)
}

// wrap wraps the secrets that a decision takes up for good, each under the leaf that it got. A secret that no event took in
// has no place in the store.
func (b *batch) wrap(secrets []eventlog.Secret, taken []keyengine.TakenUp) (wrapped []eventlog.Secret, err error) {
	for _, m := range taken {
		i := slices.IndexFunc(secrets, func(s eventlog.Secret) bool { return s.ID == m.ID })
		if i < 0 {
			continue
		}
		s := secrets[i]
		s.Wrapped, err = b.p.ring.Rewrap(rand.Reader, s.Leaf, m.Leaf, b.p.binding(m.Ref, m.ID, m.Spec), s.Wrapped)
		if errors.Is(err, keyring.ErrDestroyed) { // by the records of a later leader
			return nil, fmt.Errorf("%w: %w", eventlog.ErrNotLeader, err)
		}
		if err != nil {
			return nil, fmt.Errorf("wrap material of key %s: %w", m.Ref.KeyID, err)
		}
		s.Leaf = m.Leaf
		wrapped = append(wrapped, s)
	}
	return wrapped, nil
}

// commit appends the record and answers every proposal. A batch that only refused appends nothing,
// but is answered only if this node still leads: a refusal can be out of date too.
func (b *batch) commit() error {
	ctx := context.Background() // the outcome of an append that is given up would be unknown
	var seq uint64
	var err error
	if len(b.record.Commands) == 0 {
		if err = b.p.log.VerifyLeader(ctx); err != nil {
			err = fmt.Errorf("%w: %w", eventlog.ErrNotLeader, err)
		}
	} else {
		b.stateHash()
		if b.view.Level() >= keyengine.Level12 && b.p.leaving != nil {
			b.record.Archived = b.p.leaving.Swap(nil)
		}
		entry := codec.EncodeEntry(&b.record, b.secrets)
		// By the applied state: an older program must be able to read the record that raises the level, to say why it stops.
		if keyengine.NewestView(b.p.state, b.p.place, b.p.cache).Level() >= keyengine.Level15 {
			entry = codec.Compress(entry)
		}
		if refused := readable(entry); refused != nil {
			return b.refuse(refused)
		}
		seq = b.p.applied().Seq + 1
		if b.p.announce != nil {
			err = b.p.announce(seq, b.change())
		}
		if err == nil {
			var pos eventlog.Position
			b.p.newest.Store(seq) // first: once it is in the log, followers may show it before this node does
			pos, err = b.p.log.Append(ctx, entry)
			seq = pos.Seq
		}
		b.traced(seq, err)
	}
	if err == nil {
		b.p.last = b.record.At
	}
	b.report(err)
	for i, pr := range b.taken {
		o := b.results[i]
		o.seq = seq
		if err != nil {
			o = outcome{err: err}
		}
		pr.done <- o
	}
	return err
}

// maxStripes is how many stripes a change names before it is said to concern anything.
const maxStripes = lease.Stripes / 8

// change is what the record changes, for nodes that have to decide whether a call must wait for it.
func (b *batch) change() (c lease.Change) {
	last := keyengine.Subject("")
	for row := range b.overlay.Touched() {
		subject, all := keyengine.SubjectOfRow(row)
		if all || len(c.Stripes) > maxStripes {
			return lease.Change{All: true}
		}
		if subject != "" && subject != last {
			if s := stripe(subject); !slices.Contains(c.Stripes, s) {
				c.Stripes = append(c.Stripes, s)
			}
			last = subject
		}
	}
	return c
}

// report passes the round to observe before the callers are answered: their next step may ask for it.
func (b *batch) report(err error) {
	if b.p.observe != nil {
		b.p.observe(Round{Commands: len(b.taken), Appended: len(b.record.Commands), Took: time.Since(b.began), Err: err})
	}
}

// stateHash states the digest before every so many records. One record is in flight at a time, so the
// applied state is the one that this record will meet.
func (b *batch) stateHash() {
	if h := b.p.hash(); h.Seq > 0 && h.Seq%b.p.hashEvery == 0 {
		b.record.Hash = &h
	}
}

// readable returns why the nodes could not read an entry. One that is in the log stops every node
// that cannot, for good: it must not get there.
func readable(entry []byte) error {
	record, _, err := codec.SplitEntry(entry)
	if err == nil {
		_, err = codec.DecodeRecord(record)
	}
	return err
}

// refuse answers every proposal of a batch that cannot be appended.
func (b *batch) refuse(err error) error {
	b.p.slog.Error("a record that cannot be read was not appended", "commands", len(b.record.Commands), "bytes", b.bytes, "err", err)
	b.report(err)
	for i, pr := range b.taken {
		o := b.results[i]
		if o.err == nil {
			o = outcome{err: kmsapi.Errorf(kmsapi.KMSInternalException, "%s could not be written to the log.", pr.command.Operation())}
		}
		pr.done <- o
	}
	return nil
}

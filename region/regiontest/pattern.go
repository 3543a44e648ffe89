package regiontest

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

const (
	patternKeys       = 1000
	accountKeys       = 50_000 // keys per account: half of the quota
	commandsPerRecord = 100    // commands per log record, as in group commit under load
)

// Grow adds keys until there are at least n. Up to the first 1,000 are created through the API. The
// rest are cloned from those keys' log records, with new IDs and key material, which is faster.
func (l *LargeRegion) Grow(n int) {
	if l.pattern.keys == 0 {
		for l.Keys < min(n/2, patternKeys) {
			l.createKey()
		}
		l.pattern.keys = l.Keys
	}
	for l.Keys < n {
		l.clonePattern()
	}
}

// Account returns the ID of the i-th test account.
func Account(i int) string { return fmt.Sprintf("%012d", i) }

// pattern holds the log records of the first keys, as a template for cloning.
type pattern struct {
	keys   int // number of keys; 0 while still recording
	copies int
	calls  []call
	names  [][]byte       // identifiers that each clone replaces
	known  map[string]int // index into names
}

// call is the logged command and events of one API request.
type call struct {
	command eventlog.Command
	reply   template
	events  []eventlog.Event
	bodies  []template
	wrapped *keyengine.MaterialsWrapped // nil if the request created no key material
}

// template is encoded data with the offsets of its identifiers. Replacements have the same length,
// so the encoding stays valid.
type template struct {
	b            []byte
	placeholders []placeholder
}

type placeholder struct{ at, name int }

// identifierRE matches account, key, grant and key material IDs and alias names in text form.
var identifierRE = regexp.MustCompile(
	`0{12}|mrk-[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{64}|crowd/\d{9}`,
)

// capture saves the log entry of an API request as a template. Tests fill a large Region quickly by creating a few
// keys for real, and then appending copies of their log entries. A template marks the identifiers in the
// request's events and response, which each copy replaces.
func (p *pattern) capture(t testing.TB, entry []byte) {
	if complete := p.keys > 0; complete { // the number of keys is set only once all templates are captured
		return
	}
	raw, _, err := codec.SplitEntry(bytes.Clone(entry))
	if err != nil {
		t.Fatal(err)
	}
	record, err := codec.DecodeRecord(raw)
	if err != nil {
		t.Fatal(err)
	}
	command := record.Commands[0]
	if len(command.Dedup) == 0 { // without an idempotency key, it is an internal command and not an API request
		return
	}
	captured := call{command: command, events: record.Events}
	// newTemplate finds textual identifiers itself. If the request created key material, it must be given two binary
	// ones: the material's ID, and the number (Leaf) of the key that encrypts it.
	var binaryIDs [][]byte
	for _, encoded := range record.Events {
		e, err := codec.Decode(encoded)
		if err != nil {
			t.Fatal(err)
		}
		if wrapped, ok := e.(keyengine.MaterialsWrapped); ok {
			captured.wrapped = &wrapped // each copy needs key material of its own
			binaryIDs = append(binaryIDs, wrapped.Materials[0].ID[:], leafBytes(wrapped.Materials[0].Leaf))
		}
	}
	for _, e := range record.Events {
		captured.bodies = append(captured.bodies, p.newTemplate(e.Body, binaryIDs))
	}
	captured.reply = p.newTemplate(command.Reply, binaryIDs)
	p.calls = append(p.calls, captured)
}

// leafBytes returns the CBOR encoding of a wrapping key's number (a leaf of the key hierarchy), as
// it appears in events.
func leafBytes(leaf uint64) []byte { return binary.BigEndian.AppendUint64([]byte{0x1b}, leaf) }

func (p *pattern) newTemplate(b []byte, binaries [][]byte) template {
	t := template{b: b}
	for _, at := range identifierRE.FindAllIndex(b, -1) {
		t.placeholders = append(t.placeholders, placeholder{at[0], p.name(b[at[0]:at[1]])})
	}
	for _, name := range binaries {
		for from := 0; ; from += len(name) {
			at := bytes.Index(b[from:], name)
			if at < 0 {
				break
			}
			from += at
			t.placeholders = append(t.placeholders, placeholder{from, p.name(name)})
		}
	}
	return t
}

func (p *pattern) name(b []byte) int {
	i, ok := p.known[string(b)]
	if !ok {
		if p.known == nil {
			p.known = map[string]int{}
		}
		i = len(p.names)
		p.known[string(b)], p.names = i, append(p.names, bytes.Clone(b))
	}
	return i
}

// render returns a copy of the template with its identifiers replaced by those in names.
func (t template) render(names [][]byte) []byte {
	b := bytes.Clone(t.b)
	for _, s := range t.placeholders {
		copy(b[s.at:], names[s.name])
	}
	return b
}

// clonePattern adds one copy, with new IDs, of every key that was recorded as a template.
func (l *LargeRegion) clonePattern() {
	p := &l.pattern
	p.copies++
	leaf := keyengine.NewView(l.Store, l.config.Place).NextLeaf()
	names := make([][]byte, len(p.names))
	for i, original := range p.names {
		if len(original) == len(leafBytes(0)) {
			names[i] = leafBytes(leaf)
			leaf++
			continue
		}
		names[i] = p.cloneName(original)
	}
	var entries [][]byte
	for from := 0; from < len(p.calls); from += commandsPerRecord {
		calls := p.calls[from:min(from+commandsPerRecord, len(p.calls))]
		l.now = l.now.Add(time.Duration(p.keys) * keyInterval * time.Duration(len(calls)) / time.Duration(len(p.calls)))
		entries = append(entries, l.record(calls, names))
	}
	l.apply(entries...)
	l.Keys += p.keys
}

// record encodes the recorded API calls as one log entry, with their identifiers replaced by those
// in names.
func (l *LargeRegion) record(calls []call, names [][]byte) []byte {
	r := eventlog.Record{Version: eventlog.RecordVersion, Term: l.term, At: l.now.UnixMilli()}
	var secrets []eventlog.Secret
	for _, n := range calls {
		command := n.command
		command.Dedup, command.Reply = l.pattern.hash(command.Dedup), n.reply.render(names)
		r.Commands = append(r.Commands, command)
		for i, e := range n.events {
			e.Body = n.bodies[i].render(names)
			r.Events = append(r.Events, e)
		}
		if n.wrapped != nil {
			secrets = append(secrets, l.material(n.wrapped, names))
		}
	}
	return codec.EncodeEntry(&r, secrets)
}

// material generates and wraps new key material for a cloned key.
func (l *LargeRegion) material(wrapped *keyengine.MaterialsWrapped, names [][]byte) eventlog.Secret {
	named := func(b []byte) []byte { return names[l.pattern.known[string(b)]] }
	m := wrapped.Materials[0]
	s := eventlog.Secret{ID: [32]byte(named(m.ID[:])), Leaf: binary.BigEndian.Uint64(named(leafBytes(m.Leaf))[1:])}
	secret, err := primitive.ReadMaterial(rand.Reader, 32)
	if err != nil {
		l.t.Fatal(err)
	}
	binding := keyring.Binding{
		Partition: l.config.Place.Partition,
		Account:   string(named([]byte(wrapped.Account))),
		KeyID:     string(named([]byte(wrapped.KeyID))),
		ID:        s.ID,
		Spec:      keyspec.SymmetricDefault,
	}
	s.Wrapped, err = l.config.Ring.Wrap(rand.Reader, s.Leaf, binding, secret)
	if err != nil {
		l.t.Fatal(err)
	}
	return s
}

// cloneName derives the current clone's replacement for name, with the same length and format.
func (p *pattern) cloneName(name []byte) []byte {
	switch {
	case len(name) == 12:
		return []byte(Account(p.copies * p.keys / accountKeys))
	case len(name) == 32:
		return p.hash(name)
	case len(name) == 64:
		id, _ := hex.DecodeString(string(name)) // valid hex, as matched by identifierRE
		return hex.AppendEncode(nil, p.hash(id))
	case name[5] == '/':
		var n int
		_, _ = fmt.Sscanf(string(name), "crowd/%d", &n) // valid digits, as matched by identifierRE
		return fmt.Appendf(nil, "crowd/%09d", p.copies*p.keys+n)
	}
	digits := hex.AppendEncode(nil, p.hash(name))
	for _, i := range []int{8, 13, 14, 18, 19, 23} { // keep the UUID's hyphens, version and variant
		digits[i] = name[i]
	}
	if name[3] == '-' {
		copy(digits, name[:4])
	}
	return digits[:len(name)]
}

func (p *pattern) hash(id []byte) []byte {
	sum := sha256.Sum256(fmt.Append(nil, p.copies, id))
	return sum[:]
}

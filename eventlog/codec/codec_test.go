package codec

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/format"
)

var update = flag.Bool("update", false, "create missing golden files")

// sample returns an event of type k with every field set.
func sample(k kind) keyengine.Event {
	v := reflect.New(reflect.TypeOf(k.example)).Elem()
	n := int64(0)
	fill(v, &n)
	if e, ok := v.Interface().(family.Event); ok {
		ref := keyengine.Ref{Account: "111122223333", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"}
		return keyengine.FamilyEvent{Ref: ref, Event: e}
	}
	return v.Interface().(keyengine.Event)
}

// fill sets each field of v to a distinct value, so that golden files detect reordered fields.
func fill(v reflect.Value, n *int64) {
	*n++
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprintf("text%d", *n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int64:
		v.SetInt(1767225600000 + *n)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*n)%7 + 1)
	case reflect.Array:
		for i := range v.Len() {
			v.Index(i).SetUint(uint64(*n))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range v.Len() {
			fill(v.Index(i), n)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), n)
			}
		}
	default:
		panic("cannot generate a sample value of kind " + v.Kind().String())
	}
}

// kinds returns the event types that can be encoded. TestEveryEventHasALevel reports the others.
func kinds() []kind {
	return slices.DeleteFunc(append(localKinds(), familyKinds()...), func(k kind) bool { return k.newest() == 0 })
}

func goldenFile(k kind, version uint8) string {
	return filepath.Join("testdata", "events", fmt.Sprintf("%03d-%s.v%d.txt", k.number, k.name(), version))
}

// golden returns the contents of an event's golden file: the body in hex, then the JSON from
// Describe.
func golden(e eventlog.Event) (string, error) {
	_, _, content, err := Describe(e)
	return hex.EncodeToString(e.Body) + "\n" + string(content) + "\n", err
}

// TestGoldenEvents checks the current encoding of every event against its golden file. Never edit
// those files: a changed event needs a new version and a new file.
func TestGoldenEvents(t *testing.T) {
	for _, k := range kinds() {
		e := Encode(sample(k))
		if isSimulated(Level(e)) {
			continue
		}
		got, err := golden(e)
		if err != nil {
			t.Fatal(err)
		}
		file := goldenFile(k, e.Version)
		want, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) && *update {
			if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%v: to create it, run go test ./eventlog/codec -update", err)
			continue
		}
		if got != string(want) {
			t.Errorf("%s: the encoding changed, which needs a new version in history.go:\n%s", file, got)
		}
	}
}

// TestOldVersionsStillDecode checks that every event version ever written decodes to the same
// content.
func TestOldVersionsStillDecode(t *testing.T) {
	files, err := filepath.Glob("testdata/events/*.txt")
	if err != nil || len(files) < len(kinds()) {
		t.Fatalf("%d files for %d kinds, %v", len(files), len(kinds()), err)
	}
	for _, file := range files {
		var e eventlog.Event
		name, _ := strings.CutSuffix(filepath.Base(file), ".txt")
		number, rest, _ := strings.Cut(name, "-")
		_, version, _ := strings.Cut(rest, ".v")
		if _, err := fmt.Sscanf(number+" "+version, "%d %d", &e.Type, &e.Version); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		body, _, _ := strings.Cut(string(text), "\n")
		if e.Body, err = hex.DecodeString(body); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		got, err := golden(e)
		if err != nil {
			t.Fatalf("%s: decode: %v", file, err)
		}
		if diff := cmp.Diff(string(text), got); diff != "" {
			t.Errorf("%s: decoded event (-want +got):\n%s", file, diff)
		}
		// At a higher level, older nodes could not read the event. At a lower one, they would meet unknown fields.
		if decoded, err := Decode(e); err != nil {
			t.Errorf("%s: %v", file, err)
		} else if again := Encode(decoded); Level(again) != Level(e) {
			t.Errorf("%s: re-encoded at level %d, want %d", file, Level(again), Level(e))
		}
	}
}

func TestRoundTrip(t *testing.T) {
	for _, k := range kinds() {
		e := sample(k)
		decoded, err := Decode(Encode(e))
		if err != nil {
			t.Errorf("%s: %v", k.name(), err)
			continue
		}
		if !reflect.DeepEqual(e, decoded) {
			t.Errorf("%s: %+v became %+v", k.name(), e, decoded)
		}
	}
}

// TestTableIsComplete checks that every event type in package family has a type number.
func TestTableIsComplete(t *testing.T) {
	source, err := os.ReadFile("../../keyengine/family/event.go")
	if err != nil {
		t.Fatal(err)
	}
	numbered := map[string]bool{}
	for _, k := range familyKinds() {
		numbered[k.name()] = true
	}
	events := regexp.MustCompile(`(?m)^func \((?:e )?(\w+)\) written\(\)`).FindAllStringSubmatch(string(source), -1)
	if len(events) != len(numbered) {
		t.Errorf("type table has %d entries, but package family has %d events", len(numbered), len(events))
	}
	for _, e := range events {
		if !numbered[e[1]] {
			t.Errorf("event %s is missing from the type table", e[1])
		}
	}
}

// TestLevelDoesNotAllocate guards a hot path: nodes call Level for every event they read or write.
func TestLevelDoesNotAllocate(t *testing.T) {
	for _, k := range kinds() {
		e := Encode(sample(k))
		if n := testing.AllocsPerRun(10, func() { Level(e) }); n > 0 {
			t.Errorf("%s: Level made %.0f allocations, want 0", k.name(), n)
		}
	}
}

func TestUnknownEvents(t *testing.T) {
	good := Encode(keyengine.PeerSeen{Region: "eu-west-1", Life: 1})
	for name, e := range map[string]eventlog.Event{
		"type":         {Type: 9999, Version: 1, Body: good.Body},
		"type zero":    {Version: 1, Body: good.Body},
		"version":      {Type: good.Type, Version: good.Version + 1, Body: good.Body},
		"version zero": {Type: good.Type, Body: good.Body},
	} {
		_, err := Decode(e)
		if !errors.Is(err, format.ErrNewer) || !strings.Contains(err.Error(), fmt.Sprintf("type %d version %d", e.Type, e.Version)) {
			t.Errorf("%s: Decode returned %v, want ErrNewer that names type %d version %d",
				name, err, e.Type, e.Version)
		}
	}
	if got := Name(eventlog.Event{Type: 9999}); got != "event type 9999" {
		t.Errorf("name %q", got)
	}
}

func TestMalformedEvents(t *testing.T) {
	peer := Encode(keyengine.PeerSeen{Region: "eu-west-1", Life: 1})
	thawed := Encode(keyengine.FamilyEvent{Ref: keyengine.Ref{Account: "1", KeyID: "a/b"}, Event: family.Thawed{}})
	for name, e := range map[string]eventlog.Event{
		"empty":          {Type: peer.Type, Version: 1},
		"truncated":      {Type: peer.Type, Version: 1, Body: peer.Body[:len(peer.Body)-1]},
		"trailing":       {Type: peer.Type, Version: 1, Body: append(bytes.Clone(peer.Body), 0)},
		"wrong type":     {Type: 1, Version: 1, Body: peer.Body},
		"too long":       {Type: peer.Type, Version: 1, Body: make([]byte, maxEventBytes+1)},
		"invalid key ID": thawed,
	} {
		if _, err := Decode(e); err == nil || errors.Is(err, format.ErrNewer) {
			t.Errorf("%s: Decode returned %v, want an error other than ErrNewer", name, err)
		}
	}
}

func record() *eventlog.Record {
	return &eventlog.Record{
		Version: eventlog.RecordVersion, Term: 3, At: 1767225600000,
		Commands: []eventlog.Command{
			{RequestID: "r1", Dedup: bytes.Repeat([]byte{7}, 32), Operation: "SeePeer", Caller: "meridian", Reply: canonical.Marshal("ok"), Events: 1},
			{RequestID: "r2", Operation: "EnableKey"},
		},
		Events: []eventlog.Event{Encode(keyengine.PeerSeen{Region: "eu-west-1", Life: 2})},
	}
}

// TestGoldenEntry checks the framing of a log entry byte for byte.
func TestGoldenEntry(t *testing.T) {
	secrets := []eventlog.Secret{{ID: [32]byte{1, 2, 3}, Leaf: 9, Wrapped: []byte{4, 5, 6}}}
	entry := EncodeEntry(record(), secrets)
	const file = "testdata/entry.hex"
	got := hex.EncodeToString(entry) + "\n"
	if want, err := os.ReadFile(file); errors.Is(err, os.ErrNotExist) && *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if err != nil || got != string(want) {
		t.Errorf("%v: log entry encoding changed:\n%s", err, got)
	}

	raw, decoded, err := SplitEntry(entry)
	if err != nil || !reflect.DeepEqual(decoded, secrets) {
		t.Fatalf("split: %v, %v", decoded, err)
	}
	rec, err := DecodeRecord(raw)
	if err != nil || !reflect.DeepEqual(rec, record()) {
		t.Fatalf("decode: %+v, %v", rec, err)
	}
}

// repetitiveRecord returns a highly compressible record with n copies of the same commands.
func repetitiveRecord(n int) *eventlog.Record {
	rec := record()
	rec.Commands, rec.Events = slices.Repeat(rec.Commands, n), slices.Repeat(rec.Events, n)
	return rec
}

// TestCompressedEntry round-trips a compressed record. It decodes the golden file but does not
// compare against it, because Snappy's output can change between versions.
func TestCompressedEntry(t *testing.T) {
	secrets := []eventlog.Secret{{ID: [32]byte{1, 2, 3}, Leaf: 9, Wrapped: []byte{4, 5, 6}}}
	plain := EncodeEntry(repetitiveRecord(64), secrets)
	short := Compress(plain)
	if len(short) > len(plain)/4 {
		t.Errorf("poor compression: %d bytes from %d", len(short), len(plain))
	}
	const file = "testdata/compressed.hex"
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) && *update {
		if err := os.WriteFile(file, []byte(hex.EncodeToString(short)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	golden, _ := hex.DecodeString(strings.TrimSpace(string(text)))
	for name, entry := range map[string][]byte{"new": short, "golden": golden} {
		raw, decoded, err := SplitEntry(entry)
		if err != nil {
			t.Fatalf("%s entry: SplitEntry: %v", name, err)
		}
		if diff := cmp.Diff(canonical.Marshal(repetitiveRecord(64)), raw); diff != "" {
			t.Errorf("%s entry: record (-want +got):\n%s", name, diff)
		}
		if diff := cmp.Diff(secrets, decoded); diff != "" {
			t.Errorf("%s entry: secrets (-want +got):\n%s", name, diff)
		}
	}
}

func TestCompressSkipsShortAndRandomRecords(t *testing.T) {
	random := record()
	random.Commands[0].Dedup = make([]byte, 2*minCompressBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random.Commands[0].Dedup)
	for name, rec := range map[string]*eventlog.Record{"short": repetitiveRecord(4), "random": random} {
		if entry := EncodeEntry(rec, nil); !bytes.Equal(Compress(entry), entry) {
			t.Errorf("a %s record was compressed", name)
		}
	}
}

func TestEntryWithoutSecrets(t *testing.T) {
	raw, secrets, err := SplitEntry(EncodeEntry(record(), nil))
	if err != nil {
		t.Fatalf("SplitEntry: %v", err)
	}
	if len(secrets) != 0 {
		t.Errorf("secrets = %+v, want none", secrets)
	}
	if diff := cmp.Diff(canonical.Marshal(record()), raw); diff != "" {
		t.Errorf("record (-want +got):\n%s", diff)
	}
}

func TestMalformedEntries(t *testing.T) {
	entry := EncodeEntry(record(), nil)
	for _, whole := range [][]byte{entry, Compress(EncodeEntry(repetitiveRecord(64), nil))} {
		for n := range len(whole) {
			if _, _, err := SplitEntry(whole[:n]); !errors.Is(err, errEntry) {
				t.Fatalf("cut at %d of %d: %v", n, len(whole), err)
			}
		}
	}
	huge := eventlog.Secret{Wrapped: make([]byte, maxWrappedBytes+1)}
	for name, data := range map[string][]byte{
		"trailing":                   append(bytes.Clone(entry), 0),
		"too long":                   make([]byte, maxEntryBytes+1),
		"huge secret":                EncodeEntry(record(), []eventlog.Secret{huge}),
		"many secrets":               EncodeEntry(record(), make([]eventlog.Secret, maxSecrets+1)),
		"not compressed":             append([]byte{compressedTag}, entry...),
		"too long when decompressed": Compress(frameEntry(nil, make([]byte, maxEntryBytes), canonical.Marshal([]eventlog.Secret{}))),
		"huge compressed length":     bytes.Repeat([]byte{0xff}, 64),
		"huge uncompressed length":   bytes.Repeat([]byte{compressedTag - 1}, 64),
	} {
		if _, _, err := SplitEntry(data); !errors.Is(err, errEntry) {
			t.Errorf("%s: SplitEntry returned %v, want ErrEntry", name, err)
		}
	}
}

func TestMalformedRecords(t *testing.T) {
	for name, corrupt := range map[string]func(*eventlog.Record){
		"version zero":    func(r *eventlog.Record) { r.Version = 0 },
		"newer version":   func(r *eventlog.Record) { r.Version++ },
		"extra event":     func(r *eventlog.Record) { r.Events = append(r.Events, r.Events[0]) },
		"missing event":   func(r *eventlog.Record) { r.Events = nil },
		"negative events": func(r *eventlog.Record) { r.Commands[0].Events, r.Commands[1].Events = 2, -1 },
		"short dedup key": func(r *eventlog.Record) { r.Commands[0].Dedup = []byte{1} },
		"huge reply":      func(r *eventlog.Record) { r.Commands[0].Reply = canonical.Marshal(make([]byte, maxReplyBytes)) },
		"many commands":   func(r *eventlog.Record) { r.Commands = make([]eventlog.Command, maxCommands+1) },
	} {
		r := record()
		corrupt(r)
		if _, err := DecodeRecord(canonical.Marshal(r)); err == nil {
			t.Errorf("%s: DecodeRecord succeeded, want error", name)
		}
	}
}

// TestDescribe checks that IDs are shown as strings and that empty fields are omitted.
func TestDescribe(t *testing.T) {
	e := keyengine.FamilyEvent{
		Ref: keyengine.Ref{Account: "111122223333", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"},
		Event: family.StatusReceived{Status: family.Status{
			From: "eu-west-1", Inc: family.Version{Epoch: 1, Seq: 2}, SV: 3, State: family.Enabled,
			Held: []family.MaterialID{{0xab}},
		}},
	}
	name, key, content, err := Describe(Encode(e))
	want := `{"status":{"from":"eu-west-1","inc":"1.2","sv":3,"state":"Enabled","held":["ab` + strings.Repeat("00", 31) + `"]}}`
	if err != nil {
		t.Fatalf("Describe: %v", err)
	}
	if name != "StatusReceived" {
		t.Errorf("event name = %q, want StatusReceived", name)
	}
	if key != e.Ref {
		t.Errorf("key = %v, want %v", key, e.Ref)
	}
	if diff := cmp.Diff(want, string(content)); diff != "" {
		t.Errorf("content (-want +got):\n%s", diff)
	}
	if name, _, _, err := Describe(eventlog.Event{Type: 9999, Version: 1}); err == nil || name != "event type 9999" {
		t.Errorf("unknown: %s %v", name, err)
	}
}

func FuzzDecode(f *testing.F) {
	for _, k := range kinds() {
		e := Encode(sample(k))
		f.Add(e.Type, e.Version, []byte(e.Body))
	}
	f.Fuzz(func(t *testing.T, number uint16, version uint8, body []byte) {
		in := eventlog.Event{Type: number, Version: version, Body: body}
		e, err := Decode(in)
		if err != nil {
			return
		}
		again := Encode(e)
		decoded, err := Decode(again)
		if err != nil || !bytes.Equal(Encode(decoded).Body, again.Body) {
			t.Fatalf("%s: re-encoded event does not round-trip: %v", Name(in), err)
		}
		if _, _, _, err := Describe(again); err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzSplitEntry(f *testing.F) {
	f.Add(EncodeEntry(record(), nil))
	f.Add(EncodeEntry(record(), []eventlog.Secret{{Leaf: 1, Wrapped: []byte{1}}}))
	f.Add(Compress(EncodeEntry(repetitiveRecord(64), nil)))
	f.Fuzz(func(t *testing.T, data []byte) {
		raw, secrets, err := SplitEntry(data)
		if err != nil {
			return
		}
		limit := len(data)
		if data[0] == compressedTag {
			limit = maxEntryBytes
		}
		if len(raw) > limit || len(secrets) > maxSecrets {
			t.Fatalf("%d bytes, %d secrets of %d bytes", len(raw), len(secrets), len(data))
		}
	})
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(canonical.Marshal(record()))
	f.Fuzz(func(t *testing.T, data []byte) {
		rec, err := DecodeRecord(data)
		if err != nil {
			return
		}
		if _, err := DecodeRecord(canonical.Marshal(rec)); err != nil {
			t.Fatalf("re-encoded record does not decode: %v", err)
		}
	})
}

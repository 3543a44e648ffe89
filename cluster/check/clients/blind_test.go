package clients_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file measures the checkers' power. It edits one random request of a real recording, without regard to what the
// checkers examine, and expects a violation unless the result is the recording of another correct execution.

// An edit is one change to a recording. After a dropped write, after is nil.
type edit struct {
	h             *history.History // the original
	index         int
	before, after *history.Entry
}

// editors holds the kinds of edit. Each changes e, a copy of request i, and returns false if it does not apply.
var editors = map[string]func(d dice, h *history.History, i int, e *history.Entry) bool{
	"another state": func(d dice, _ *history.History, _ int, e *history.Entry) bool {
		had := e.Response.State != ""
		e.Response.State = oneOf(d, "Creating", "Enabled", "Disabled", "Updating", "PendingImport", "PendingDeletion",
			"PendingReplicaDeletion", "Unavailable")
		return had
	},
	"another error": func(d dice, h *history.History, _ int, e *history.Entry) bool {
		e.Code = oneOf(d, h.Entries...).Code
		return e.Outcome == history.Rejected && e.Code != ""
	},
	"another key": func(d dice, h *history.History, _ int, e *history.Entry) bool {
		had := e.Response.Key != ""
		e.Response.Key = oneOf(d, h.Entries...).Response.Key
		return had && e.Response.Key != ""
	},
	"an older value": func(d dice, h *history.History, i int, e *history.Entry) bool {
		older := h.Entries[d.IntN(i+1)]
		e.Response = older.Response
		showsValues := strings.HasPrefix(e.Operation, "List") || strings.HasPrefix(e.Operation, "Get") ||
			e.Operation == "DescribeKey"
		return showsValues && e.Outcome == history.OK && older.Outcome == history.OK && sameQuery(e, &older)
	},
	"a dropped write": func(_ dice, _ *history.History, _ int, e *history.Entry) bool {
		op, _ := kmsapi.Lookup(e.Operation)
		applies := op.Mutating() && e.Outcome == history.OK
		*e = history.Entry{}
		return applies
	},
	"a failure turned into a success": func(d dice, h *history.History, _ int, e *history.Entry) bool {
		model := oneOf(d, h.Entries...)
		applies := e.Outcome == history.Rejected && model.Outcome == history.OK && model.Operation == e.Operation &&
			model.Request.Key+model.Request.Alias == e.Request.Key+e.Request.Alias
		e.Outcome = history.OK
		e.Code = ""
		e.Response = model.Response
		return applies
	},
}

func sameQuery(a, b *history.Entry) bool {
	return a.Operation == b.Operation && a.Region == b.Region && a.Account == b.Account && a.Request == b.Request
}

// randomEdit returns an edit of the given kind, and the edited recording.
func randomEdit(d dice, h *history.History, kind string) (edit, *history.History) {
	for {
		i := d.IntN(len(h.Entries))
		e := h.Entries[i]
		if !editors[kind](d, h, i, &e) || reflect.DeepEqual(e, h.Entries[i]) {
			continue
		}
		edited := *h
		edited.Entries = slices.Clone(h.Entries)
		edited.Entries[i] = e
		if e.Operation == "" {
			edited.Entries = slices.Delete(edited.Entries, i, i+1)
			return edit{h, i, &h.Entries[i], nil}, &edited
		}
		return edit{h, i, &h.Entries[i], &e}, &edited
	}
}

// legalEdits holds the classes of edit whose result a correct server can produce.
var legalEdits = map[string]func(edit) bool{
	"the key or alias is older than the recording":        mayBeOlder,
	"no response depends on the write":                    isUnobserved,
	"a parameter that recordings omit decides the result": dependsOnParameter,
	"another Region has not caught up":                    mayBeReplicating,
}

// mayBeOlder reports whether an edit removes the creation of a key, or changes the first request for an alias.
func mayBeOlder(e edit) bool {
	mentionsAlias := func(entry history.Entry) bool {
		inScope := entry.Region == e.before.Region && entry.Account == e.before.Account
		isComplete := entry.Operation == "ListAliases" && entry.Outcome == history.OK && entry.Request.Key == ""
		return inScope && (isComplete || (entry.Request.Alias == e.before.Request.Alias && entry.Outcome == history.OK))
	}
	deletesAlias := e.after != nil && e.after.Operation == "DeleteAlias" && e.after.Outcome == history.OK
	if e.before.Request.Alias != "" && (e.after == nil || deletesAlias) {
		return !slices.ContainsFunc(e.h.Entries[:e.index], mentionsAlias)
	}
	return e.after == nil && e.before.Operation == "CreateKey"
}

// dependsOnParameter reports whether an edit gives the response to a request that differs only in a parameter which
// recordings omit, such as a page size, a grant token or a ciphertext from elsewhere.
func dependsOnParameter(e edit) bool {
	if e.after == nil {
		return false
	}
	isAboutParameter := func(entry *history.Entry) bool {
		isOrigin := func(origin history.Entry) bool { return origin.Response.Bare == entry.Request.Bare }
		if entry.Request.Blob != "" && !slices.ContainsFunc(e.h.Entries, isOrigin) { // it may be that of any key
			return true
		}
		switch entry.Code {
		case kmsapi.ValidationException, kmsapi.InvalidArnException, kmsapi.InvalidGrantTokenException,
			kmsapi.IncorrectKeyMaterialException:
			return true
		case kmsapi.NotFoundException, kmsapi.IncorrectKeyException, kmsapi.AccessDeniedException:
			return entry.Operation == "ReEncrypt" // SourceKeyId
		case kmsapi.UnsupportedOperationException:
			return slices.Contains([]string{"GetParametersForImport", "GenerateDataKey", "Decrypt"}, entry.Operation)
		}
		return false
	}
	if e.after.Outcome == history.OK {
		return isAboutParameter(e.before) || e.before.Response.More != e.after.Response.More
	}
	return isAboutParameter(e.after)
}

// mayBeReplicating reports whether an edit concerns a property that another Region has changed, before any response
// of this Region has shown the change, and before the Regions are known to have converged.
func mayBeReplicating(e edit) bool {
	isQuiet := func(m history.Mark) bool { return m.Text == history.Quiet && m.At < e.before.Start }
	if e.after == nil || e.after.Outcome != history.OK || slices.ContainsFunc(e.h.Marks, isQuiet) {
		return false
	}
	was, is := e.before.Response, e.after.Response
	isTransient := is.State == "Creating" || is.State == "Updating"
	if e.before.Outcome == history.OK && (was.Description != is.Description || (was.State != is.State && !isTransient)) {
		return false // the Region's own properties differ
	}
	replicates := []string{
		"ScheduleKeyDeletion",
		"ReplicateKey", "UpdatePrimaryRegion", "RotateKeyOnDemand", "EnableKeyRotation", "DisableKeyRotation",
	}
	key := cmp.Or(e.before.Response.Key, e.before.Request.Key)
	for _, x := range slices.Backward(e.h.Entries[:e.index]) {
		switch {
		case x.Outcome != history.OK || x.Request.Key != key:
		case x.Region == e.before.Region && x.Operation == e.before.Operation && !reflect.DeepEqual(x.Response, is):
			return false
		case x.Region != e.before.Region && slices.Contains(replicates, x.Operation):
			return true
		}
	}
	return false
}

// A write sets one property of a key or an alias.
type write struct {
	property, value string
	readers         []string // the operations whose response depends on the property
}

// writeOf returns the write of a successful request, or false if the test does not model it.
func writeOf(e *history.Entry) (write, bool) {
	var tag string
	if tags := e.Request.Tags; tags != nil {
		tag = fmt.Sprint(append(slices.Collect(maps.Keys(tags.Set)), tags.Remove...))
	}
	usesKey := []string{
		"DescribeKey", "Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "Sign",
		"Verify", "GenerateMac", "VerifyMac", "CreateGrant", "ReplicateKey", "UpdatePrimaryRegion", "RotateKeyOnDemand",
		"EnableKeyRotation", "DisableKeyRotation", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
		"DeriveSharedSecret", "Encapsulate", "Decapsulate",
	}
	switch e.Operation {
	case "EnableKey", "DisableKey", "CancelKeyDeletion":
		return write{"state", onlyIf(e.Operation != "EnableKey", "disabled"), usesKey}, true
	case "UpdateKeyDescription":
		return write{"description", e.Request.Description, []string{"DescribeKey"}}, true
	case "PutKeyPolicy":
		return write{"policy", e.Request.Policy, []string{"GetKeyPolicy"}}, true
	case "TagResource", "UntagResource":
		value := onlyIf(e.Operation == "TagResource", fmt.Sprint(e.Request.Tags.Set))
		return write{"tag " + tag, value, []string{"ListResourceTags"}}, true
	case "EnableKeyRotation", "DisableKeyRotation":
		value := onlyIf(e.Operation == "EnableKeyRotation", fmt.Sprint(e.Request.Days))
		return write{"rotation", value, []string{"GetKeyRotationStatus"}}, true
	case "CreateAlias", "UpdateAlias", "DeleteAlias":
		return write{e.Request.Alias, e.Request.Target, []string{"ListAliases"}}, true
	case "DeleteImportedKeyMaterial", "ImportKeyMaterial":
		return write{"material " + e.Response.Material, onlyIf(e.Operation == "ImportKeyMaterial", "held"), usesKey}, true
	}
	return write{}, false
}

func onlyIf(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// isUnobserved reports whether a dropped write left its property as it was, or no response depends on the property
// before the next write.
func isUnobserved(e edit) bool {
	dropped, ok := writeOf(e.before)
	switch {
	case e.after != nil:
		return false
	case e.before.Operation == "UpdatePrimaryRegion":
		return e.before.Request.ToRegion == e.before.Region
	case e.before.Operation == "RotateKeyOnDemand":
		return isUncountedRotation(e)
	case !ok:
		return false
	}
	isAlias := e.before.Request.Alias != ""
	concerns := func(entry *history.Entry) bool {
		if isAlias {
			return entry.Region == e.before.Region && entry.Account == e.before.Account
		}
		inRegion := entry.Region == e.before.Region || dropped.property == "rotation"
		return inRegion && cmp.Or(entry.Request.Key, entry.Response.Key) == e.before.Request.Key
	}
	sameProperty := func(entry *history.Entry) (write, bool) {
		w, ok := writeOf(entry)
		return w, ok && entry.Outcome == history.OK && concerns(entry) && w.property == dropped.property
	}
	previous := ""
	for i := range e.h.Entries[:e.index] {
		if w, ok := sameProperty(&e.h.Entries[i]); ok {
			previous = w.value
		}
	}
	keepsPeriod := dropped.property == "rotation" && dropped.value == "0" && previous != ""
	if (previous == dropped.value && e.before.Operation != "DeleteAlias") || keepsPeriod {
		return true
	}
	for _, x := range e.h.Entries[e.index+1:] {
		reads := slices.Contains(dropped.readers, x.Operation) || (isAlias && x.Request.Alias == dropped.property)
		hasResponse := x.Outcome == history.OK || x.Code == kmsapi.DisabledException
		if _, overwrites := sameProperty(&x); overwrites {
			return true
		}
		if reads && hasResponse && concerns(&x) {
			return false
		}
	}
	return true
}

// isUncountedRotation reports whether no response depends on a dropped rotation. That is so if none lists the key's
// rotations, and the next one that shows its material has a rotation of its own.
func isUncountedRotation(e edit) bool {
	rotations := 0 // since the last response that showed the material
	isNext := true
	for i, x := range e.h.Entries {
		switch {
		case x.Outcome != history.OK || cmp.Or(x.Response.Key, x.Request.Key) != e.before.Request.Key || i == e.index:
		case x.Operation == "ListKeyRotations" && i > e.index:
			return false
		case x.Operation == "RotateKeyOnDemand":
			rotations++
		case x.Response.Material == "" || x.Operation == "Decrypt":
		case i < e.index:
			rotations = 0
		case isNext && rotations == 0:
			return false
		default:
			isNext = false
		}
	}
	return true
}

// recordOneClient records a client that sends random requests of all kinds, while the clock is sometimes advanced.
func recordOneClient(t *testing.T, seed uint64) *history.History {
	var text []byte
	synctest.Test(t, func(t *testing.T) {
		d := dice{rand.New(rand.NewPCG(seed, 0))}
		o := setup{regions: []string{east, west}, flags: []string{"--fixed-ids=blind"}}
		// The offset keeps the client's polls for the recording's start from racing with the gateway's own.
		begin := time.Now().Add(5*time.Second + 50*time.Millisecond)
		x := newTraffic(d, o.start(t), o.regions)
		time.Sleep(time.Until(begin)) // the time that a server needs to start varies
		x.operations = append(slices.Concat(operationGroups...), slices.Repeat([]string{"DescribeKey"}, 10)...)
		text = x.recording(func() {
			for n := range 500 {
				if n%100 == 0 {
					x.createKey(d)
				}
				if n%100 == 99 {
					x.advance(oneOf(d, 8*day, 31*day, 91*day))
				}
				synctest.Wait() // no request races with replication, so that a seed gives the same recording
				x.request(d)
				synctest.Wait()
			}
			x.healAndSweep()
		})
	})
	mustAccept(t, text)
	h, err := history.Read(bytes.NewReader(text))
	kmstest.OK(t, err)
	serializeSweep(h)
	for i := range h.Entries {
		h.Entries[i].Session = "" // depends on how replication was batched, and no request sends one
	}
	return h
}

// serializeSweep puts the reads at the end of a recording, which the Regions serve concurrently, into one order.
func serializeSweep(h *history.History) {
	first := slices.IndexFunc(h.Entries, func(e history.Entry) bool { return strings.HasPrefix(e.Client, "sweep ") })
	reads := h.Entries[first:]
	line, start := h.Entries[first-1].Line+1, reads[0].End
	slices.SortStableFunc(reads, func(a, b history.Entry) int { return cmp.Compare(a.Region, b.Region) })
	for i := range reads {
		reads[i].Line = line + i
		reads[i].Start = start + int64(2*i)
		reads[i].End = reads[i].Start + 1
	}
}

// TestSeedRepeatsRecording checks what makes TestBlindEditsAreFound deterministic: apart from the names of its
// secrets, a recording depends only on its seed.
func TestSeedRepeatsRecording(t *testing.T) {
	t.Parallel()
	sizetest.Slow(t)
	digests := regexp.MustCompile(`"([0-9a-f]{20}|[0-9a-f]{64})"`)
	lines := func(seed uint64) (all []string) {
		numbers := map[string]int{}
		for _, e := range recordOneClient(t, seed).Entries {
			e.Start, e.End = e.Start/1e6, e.End/1e6
			e.Complete /= 1e6
			text, err := json.Marshal(e)
			kmstest.OK(t, err)
			all = append(all, digests.ReplaceAllStringFunc(string(text), func(digest string) string {
				numbers[digest] = cmp.Or(numbers[digest], len(numbers)+1)
				return fmt.Sprint(numbers[digest])
			}))
		}
		return all
	}
	for n := range sizetest.Budget(t, 1) {
		seed := uint64(sizetest.Seed(t, 1) + n)
		first, second := lines(seed), lines(seed)
		for i := range min(len(first), len(second)) {
			if first[i] != second[i] {
				t.Fatalf("seed %d, request %d differs:\n%s\n%s", seed, i, first[i], second[i])
			}
		}
		if len(first) != len(second) {
			t.Errorf("seed %d gave %d and %d requests", seed, len(first), len(second))
		}
	}
}

// TestBlindEditsAreFound prints the detection rates that TESTING.md gives. MERIDIAN_TEST_SIZE is the number of
// recordings.
func TestBlindEditsAreFound(t *testing.T) {
	t.Parallel()
	sizetest.Slow(t)
	const editsOfEachKind = 25
	counts := map[string]map[string]int{} // by kind of edit and result
	total, missed := 0, 0
	for n := range sizetest.Budget(t, 4) {
		seed := uint64(sizetest.Seed(t, 1) + n)
		h := recordOneClient(t, seed)
		d := dice{rand.New(rand.NewPCG(seed, 1))}
		for _, kind := range slices.Sorted(maps.Keys(editors)) {
			if counts[kind] == nil {
				counts[kind] = map[string]int{}
			}
			for range editsOfEachKind {
				e, edited := randomEdit(d.fork(), h, kind)
				result := classify(e, edited)
				counts[kind][result]++
				total++
				if result == "missed" {
					missed++
					t.Logf("seed %d, line %d: missed %s:\n%v\n%v", seed, e.before.Line, kind, e.before, e.after)
				}
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%s: %v", kind, counts[kind])
	}
	t.Logf("%d of %d edits were reported or are legal", total-missed, total)
	if 100*missed > 3*total {
		t.Errorf("%d of %d edits were missed, which is more than 3%%", missed, total)
	}
}

// classify returns "reported", "missed", or the class of a legal edit.
func classify(e edit, edited *history.History) string {
	isViolated := func(v clients.Verdict) bool { return v.Violation != "" }
	if slices.ContainsFunc(ofResponses(edited), isViolated) {
		return "reported"
	}
	for _, class := range slices.Sorted(maps.Keys(legalEdits)) {
		if legalEdits[class](e) {
			return "legal: " + class
		}
	}
	return "missed"
}

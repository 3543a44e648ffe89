package keyengine_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// outcomeCode converts an error to the short code that the headers of the files in testdata/states
// define.
func outcomeCode(err error, keyARN, state string) string {
	if err == nil {
		return "ok"
	}
	var f *kmsapi.Error
	if !errors.As(err, &f) {
		return err.Error()
	}
	pending := map[string]string{"PendingDeletion": "pending deletion", "PendingReplicaDeletion": "pending replica deletion"}[state]
	words := strings.ReplaceAll(f.Error(), keyARN, "…")
	for code, known := range map[string]string{
		"e1":  "DisabledException: … is disabled.",
		"e3":  "KMSInvalidStateException: … is " + pending + ".",
		"e4":  "KMSInvalidStateException: … is not pending deletion.",
		"e5":  "KMSInvalidStateException: … is pending import.",
		"e6":  "UnsupportedOperationException: … origin is EXTERNAL which is not valid for this operation.",
		"e7":  "UnsupportedOperationException",
		"e9":  "UnsupportedOperationException: … origin is AWS_KMS which is not valid for this operation.",
		"e11": "KMSInvalidStateException: … is unavailable.",
		"e14": "KMSInvalidStateException: … is creating.",
		"e15": "KMSInvalidStateException: … is updating.",
		"k1":  "UnsupportedOperationException: … is not a multi-region key.",
		"k2":  "UnsupportedOperationException: … is not a multi-region primary key.",
		"k3":  "AccessDeniedException: … is an AWS managed key: ",
		"k4":  "NotAuthorizedException: The alias name for a customer managed CMK cannot begin with alias/aws/.",
		"k5":  "InvalidKeyUsageException: … key usage is ",
		"k8":  "UnsupportedOperationException: … is a multi-region replica key which is not valid for ",
		"k9":  "KMSInvalidStateException: … is not a multi-Region primary key.",
		"k7":  "UnsupportedOperationException: … origin is AWS_CLOUDHSM which is not valid for this operation.",
	} {
		if words == known || strings.HasSuffix(known, " ") && strings.HasPrefix(words, known) {
			return code
		}
	}
	return words
}

// TestKeyStates generates the key state table for each kind of key and compares it with
// testdata/states/kinds.txt and with AWS's published table. To update kinds.txt, run with -args
// -rewrite and review the diff.
func TestKeyStates(t *testing.T) {
	table := readPublished()
	datadriven.RunTest(t, "testdata/states/kinds.txt", func(t *testing.T, d *datadriven.TestData) string {
		kind := keyKind{role: d.Cmd, imported: d.HasArg("imported")}
		d.MaybeScanArgs(t, "spec", &kind.spec)
		states := kind.states()
		var out strings.Builder
		fmt.Fprintf(&out, "%-36s %s\n", "operation", strings.Join(states, " "))
		for _, op := range slices.Sorted(maps.Keys(table)) {
			fmt.Fprintf(&out, "%-36s", op)
			for _, state := range states {
				got := keyState(t, kind, state, op)
				fmt.Fprintf(&out, " %-*s", len(state), got)
				checkPublished(t, table, kind, state, op, got)
			}
			out.WriteString("\n")
		}
		return trimLines(out.String())
	})
}

func trimLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return strings.Join(lines, "\n")
}

// keyState runs op on a new key of the given kind and state and returns the outcome code.
func keyState(t *testing.T, kind keyKind, state, op string) string {
	t.Helper()
	w := newStateFixture(t, kind, state, op)
	w.grant(w.at)
	_, events, err := w.call(w.at, account, op, w.input(op))
	if err != nil && len(events) > 0 {
		t.Errorf("%s in %s: refused with %d events", op, state, len(events))
	}
	w.check(t)
	return outcomeCode(err, "arn:aws:kms:"+w.at.place.Region+":"+account+":key/"+w.names["$k1"], state)
}

// checkPublished compares an outcome with AWS's published key state table. Apart from e6, e7 and
// e9, that table omits errors caused by the key's type, which are checked after the state.
func checkPublished(t *testing.T, table published, kind keyKind, state, op, got string) {
	t.Helper()
	want, wrongKind := table.cell(op, state)
	if wrongKind != "" && want == "ok" && unsupported(kind, op) { // if both apply, AWS reports the state error
		want = wrongKind
		if wrongKind == "e7" && kind.imported {
			want = "e6" // e6 is the special case of e7 for imported keys
		}
	}
	switch {
	case got == want:
	case kind.role == "stored" && (want == "-" || got == "k7"): // by design, origin errors precede state errors
	case op == "DisableKeyRotation" && want == "e7" && got == "ok": // AWS was observed to succeed, contrary to its documentation
	case want == "ok" && (strings.HasPrefix(got, "k") || got == "e7"):
	case got == "k5": // key usage is checked before key state
	case kind.role == "managed" && (got == "k3" || got == "k4"):
	case op == "GetKeyRotationStatus" && want == "e6" && got == "ok": // by design, since imported keys support on-demand rotation
	case kind.role == "replica" && state == "Updating" && got == "e15" && strings.HasSuffix(op, "KeyRotation"): // by design, rejected during a primary handoff
	case op == "RotateKeyOnDemand" && state == "Updating" && got == "e15": // by design, no rotation during a primary handoff
	case want == "e6" && kind.spec+specOf(op) != "SYMMETRIC_DEFAULT" && got == "e7":
	default:
		t.Errorf("%s of a %s key (imported: %t) in %s: %s, AWS says %s", op, kind.role, kind.imported, state, got, want)
	}
}

func specOf(op string) string { spec, _ := kindFor(op); return spec }

// unsupported reports whether a kind of key never supports op, a rotation or import operation.
func unsupported(kind keyKind, op string) bool {
	if strings.HasSuffix(op, "KeyRotation") {
		return kind.imported || kind.spec != ""
	}
	return !kind.imported
}

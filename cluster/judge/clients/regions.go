package clients

import (
	"fmt"
	"reflect"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Decrypts checks Decrypt requests, in any Region, for ciphertexts produced in the history. A
// successful request must return the original plaintext, and none may fail with
// InvalidCiphertextException.
func Decrypts(h *history.History) Verdict {
	v := Verdict{Judge: "decrypts"}
	created := map[string]*history.Entry{} // by ciphertext hash
	plain := map[string]string{}
	for i := range h.Entries {
		e := &h.Entries[i]
		if e.Outcome != history.OK || e.Answer.Blob == "" {
			continue
		}
		created[e.Answer.Blob] = e
		switch e.Operation {
		case "Encrypt":
			plain[e.Answer.Blob] = e.Ask.Plain
		case "GenerateDataKey":
			plain[e.Answer.Blob] = e.Answer.Plain
		}
	}
	for i := range h.Entries {
		e := &h.Entries[i]
		origin := created[e.Ask.Blob]
		if e.Operation != "Decrypt" || origin == nil || e.Ask.DryRun {
			continue
		}
		v.Checked++
		want, known := plain[e.Ask.Blob]
		switch {
		case v.Violation != "":
		case e.Outcome == history.OK && known && e.Answer.Plain != want:
			v.Violation = "a ciphertext decrypted to the wrong plaintext"
			v.Example = []history.Entry{*origin, *e}
		case e.Code == kmsapi.InvalidCiphertextException:
			v.Violation = "Decrypt rejected a valid ciphertext as invalid"
			v.Example = []history.Entry{*origin, *e}
		}
	}
	return v
}

// shared holds the properties that must be equal in the primary and all replicas of a multi-Region
// key.
type shared struct {
	Primary  string
	Replicas []string
	Material string
}

// Converged checks the DescribeKey responses after the history's "quiet" mark. All Regions must
// agree on each multi-Region key's shared properties, and no key may still be Creating or Updating.
// Without the mark, nothing is checked.
func Converged(h *history.History) Verdict {
	v := Verdict{Judge: "converged"}
	from := int64(-1)
	for _, m := range h.Marks {
		if m.Text == history.Quiet {
			from = m.At
		}
	}
	if from < 0 {
		return v
	}
	first := map[string]*history.Entry{}
	for i := range h.Entries {
		e := &h.Entries[i]
		if e.Start < from || e.Operation != "DescribeKey" || e.Outcome != history.OK || !e.Answer.MultiRegion {
			continue
		}
		v.Checked++
		other := first[e.Answer.Key]
		if other == nil {
			other = e
			first[e.Answer.Key] = e
		}
		if v.Violation != "" {
			continue
		}
		switch {
		case e.Answer.State == string(kmsapi.KeyStateCreating) || e.Answer.State == string(kmsapi.KeyStateUpdating):
			v.Violation = fmt.Sprintf("key %s is still %s in %s", e.Answer.Key, e.Answer.State, e.Region)
			v.Example = []history.Entry{*e}
		case !reflect.DeepEqual(sharedOf(e), sharedOf(other)):
			v.Violation = fmt.Sprintf("%s and %s disagree about key %s", other.Region, e.Region, e.Answer.Key)
			v.Example = []history.Entry{*other, *e}
		}
	}
	return v
}

func sharedOf(e *history.Entry) shared {
	return shared{e.Answer.Primary, e.Answer.Replicas, e.Answer.Material}
}

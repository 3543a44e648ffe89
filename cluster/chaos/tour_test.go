package chaos_test

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// tourOnly returns the options of a run whose load sends almost nothing, as on a very slow machine.
func tourOnly(t *testing.T) chaos.Options {
	return chaos.Options{
		For:      time.Second,
		Clients:  1,
		Pace:     time.Hour,
		Tour:     true,
		Effects:  true,
		Schedule: chaos.Schedule{},
		History:  filepath.Join(t.TempDir(), "run.jsonl"),
	}
}

func readRecording(t *testing.T, path string) *history.History {
	t.Helper()
	file, err := os.Open(path)
	kmstest.OK(t, err)
	defer file.Close()
	h, err := history.Read(file)
	kmstest.OK(t, err)
	return h
}

// A meeting is an operation on a key with some role and state.
type meeting struct{ operation, role, state string }

// meetingsOf returns what the owners' requests of the tour have met, and which operations other accounts have sent. It
// takes a key's role and state from its latest DescribeKey.
func meetingsOf(h *history.History) (met map[meeting]bool, crossAccount map[string]bool) {
	type place struct{ key, region string }
	met, crossAccount = map[meeting]bool{}, map[string]bool{}
	latest := map[place]meeting{}
	owners := map[string]string{} // by key
	keyOf := map[string]string{}  // by ciphertext
	for _, e := range h.Entries {
		if !strings.HasPrefix(e.Client, "tourist ") {
			continue
		}
		if e.Operation == "CreateKey" {
			owners[e.Response.Key] = e.Account
		}
		if e.Response.Blob != "" {
			keyOf[e.Response.Blob] = e.Response.Key
		}
		at := place{cmp.Or(e.Request.Key, e.Request.Target, keyOf[e.Request.Blob]), e.Region}
		if e.Operation == "DescribeKey" && e.Outcome == history.OK {
			role := map[string]string{"": "single-Region key", e.Region: "primary"}[e.Response.Primary]
			state := strings.Replace(e.Response.State, "Replica", "", 1)
			latest[at] = meeting{role: cmp.Or(role, "replica"), state: state}
		}
		if e.Account != owners[at.key] {
			crossAccount[e.Operation] = true
		}
		if e.Account == owners[at.key] || e.Operation == "RetireGrant" { // which only the grantee may send
			met[meeting{e.Operation, latest[at].role, latest[at].state}] = true
		}
	}
	return met, crossAccount
}

func TestTourMeetsEveryStateAndRole(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := tourOnly(t)
	report, _ := runInTwoRegions(t, true, o, nil)
	if report.FoundByTour() {
		t.Error("the tour has found something in a run that passed")
	}
	h := readRecording(t, o.History)
	met, crossAccount := meetingsOf(h)

	withoutKey := []string{"CreateKey", "DeleteAlias", "GenerateRandom", "ListKeys", "ListRetirableGrants", "ListAliases"}
	for op := range kmsapi.Operations() {
		if strings.Contains(op.Name, "CustomKeyStore") {
			continue
		}
		succeeds := func(e history.Entry) bool {
			return strings.HasPrefix(e.Client, "tourist ") && e.Operation == op.Name && e.Outcome == history.OK
		}
		if !slices.ContainsFunc(h.Entries, succeeds) {
			t.Errorf("%s never succeeded", op.Name)
		}
		if slices.Contains(withoutKey, op.Name) {
			continue
		}
		if !crossAccount[op.Name] {
			t.Errorf("no other account sent %s", op.Name)
		}
		for _, role := range []string{"single-Region key", "primary", "replica"} {
			for _, state := range []string{"Enabled", "Disabled", "PendingDeletion"} {
				if !met[meeting{op.Name, role, state}] {
					t.Errorf("%s met no %s that was %s", op.Name, role, state)
				}
			}
		}
	}

	for on, off := range map[string]string{
		"EnableKeyRotation": "DisableKeyRotation",
		"TagResource":       "UntagResource",
		"CreateAlias":       "DeleteAlias",
		"CreateGrant":       "RevokeGrant",
	} {
		const ofPrimary = "tourist 3"
		for _, region := range twoRegions.Regions {
			steps := []string{on, off, "GetKeyRotationStatus " + region}
			for _, e := range h.Entries {
				isNext := len(steps) > 0 && (steps[0] == e.Operation || steps[0] == e.Operation+" "+e.Region)
				if isNext && e.Client == ofPrimary && e.Outcome == history.OK {
					steps = steps[1:]
				}
			}
			if len(steps) > 0 {
				t.Errorf("the setting of %s was not turned on, off and read: %q is missing", on, steps)
			}
		}
	}
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// forgetCheck makes a server seem to lack a check: the operation succeeds whenever it would get the error code.
func forgetCheck(operation, code string) func(http.RoundTripper) http.RoundTripper {
	return func(next http.RoundTripper) http.RoundTripper {
		return transportFunc(func(r *http.Request) (*http.Response, error) {
			response, err := next.RoundTrip(r)
			if err != nil || r.Header.Get("X-Amz-Target") != "TrentService."+operation {
				return response, err
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			if bytes.Contains(body, []byte(code)) {
				response.StatusCode = http.StatusOK
				body = []byte("{}")
			}
			response.ContentLength = int64(len(body))
			response.Body = io.NopCloser(bytes.NewReader(body))
			return response, err
		})
	}
}

func TestTourFindsWhatTheLoadMisses(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := tourOnly(t)
	o.Transport = forgetCheck("ListKeyPolicies", kmsapi.AccessDeniedException)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		report, err := chaos.Run(t.Context(), c.Cluster.Cluster, o)
		kmstest.OK(t, err)
		wantVerdict(t, report, "access", "VIOLATED", "kms:ListKeyPolicies")
		if !report.FoundByTour() {
			t.Error("the violation does not count as the tour's")
		}
	})
}

package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
)

func (f keyFixture) events(t *testing.T, flags ...string) (entries []timeline.Entry) {
	t.Helper()
	r := runWithEnv(nil, append([]string{"events", "-o", "json", "--endpoint", f.url}, flags...)...)
	if err := json.Unmarshal([]byte(r.stdout), &entries); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	return entries
}

func TestBriefEvents(t *testing.T) {
	f := newKeyFixture(t)
	f.call(t, "UpdatePrimaryRegion", map[string]any{"KeyId": f.key, "PrimaryRegion": "eu-west-1"})
	runWithEnv(nil, "lag", "--wait-converged", "--data", f.data).want(t, 0, "")
	want := []string{
		"us-east-1 CreateKey",
		"us-east-1 CreateAlias alias/orders",
		"us-east-1 ReplicateKey to eu-west-1",
		"us-east-1 > eu-west-1 replica is Creating",
		"us-east-1 > eu-west-1 replica is Enabled",
		"us-east-1 UpdatePrimaryRegion to eu-west-1",
		"us-east-1 > eu-west-1 replica is Updating",
		"eu-west-1 > us-east-1 becomes a replica",
		"us-east-1 > eu-west-1 becomes the primary",
		"eu-west-1 > us-east-1 is no longer Updating",
	}
	check := func(want []string, flags ...string) []timeline.Entry {
		t.Helper()
		entries := f.events(t, append(flags, "--brief")...)
		var got []string
		for _, e := range entries {
			line := e.Region + " " + e.Text
			if e.From != nil {
				line = e.From.Region + " > " + line
			}
			got = append(got, line)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("with %q:\n got %q\nwant %q", flags, got, want)
		}
		return entries
	}
	all := check(want)
	if got, want := all[9].Outcome, "now Enabled"; got != want {
		t.Errorf("the last outcome is %q, want %q", got, want)
	}
	check(want, "--key", f.key)
	check(want[2:5], "--cause", all[2].RequestID)
	check([]string{want[6], want[8]}, "--region", "eu-west-1", "--from", fmt.Sprint(all[4].Seq+1))
	if first := f.events(t, "--key", f.key)[0]; first.Operation != "CreateKey" || first.Text != "FamilyCreated 1.0" {
		t.Errorf("the first event is %+v", first)
	}
}

// wantInOrder checks that out has the texts, each after the previous one.
func wantInOrder(t *testing.T, out string, texts ...string) {
	t.Helper()
	rest := out
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("%q is missing or too early:\n%s", text, out)
		}
	}
}

func TestTimelineExplainsItself(t *testing.T) {
	f := newKeyFixture(t)
	run := func(command string) {
		runWithEnv(nil, append(strings.Fields(command), "--data", f.data)...).want(t, 0, "")
	}
	run("partition us-east-1 eu-west-1")
	f.call(t, "UpdatePrimaryRegion", map[string]any{"KeyId": f.key, "PrimaryRegion": "eu-west-1"})
	runWithEnv(nil, "clock", "advance", "2d", "--data", f.data) // its exit code is about the partition
	run("heal")

	for _, target := range [][]string{{"--data", f.data}, {"--endpoint", f.url}} {
		out := runWithEnv(nil, append([]string{"events", "--brief", "--key", f.key, "--width", "200"}, target...)...).stdout
		wantInOrder(t, out, "replica is Enabled", "is partitioned", "UpdatePrimaryRegion to", "is rolled back",
			"! Meridian's own choice", "is healed")
		if strings.Contains(out, "ap-southeast-2") {
			t.Errorf("a Region without events has a column:\n%s", out)
		}
	}
	for _, flags := range [][]string{{"--brief"}, {}} {
		out := runWithEnv(nil, append([]string{"events", "--export", "mermaid", "--data", f.data}, flags...)...).stdout
		wantInOrder(t, out, "Note over R1,R3: ", "is partitioned", "not measured on AWS", "! Meridian's own choice", "is healed")
		if n := strings.Count(out, "not measured on AWS"); n != 1 {
			t.Errorf("the diagram is marked %d times, want once:\n%s", n, out)
		}
	}
	if out := runWithEnv(nil, "events", "--brief", "-o", "json", "--data", f.data).stdout; strings.Contains(out, "own choice") {
		t.Errorf("JSON has the note:\n%s", out)
	}
}

func TestShortKeyIDs(t *testing.T) {
	f := newKeyFixture(t, "--drop-in")
	check := func(command string, code int, want string) {
		t.Helper()
		command = strings.ReplaceAll(command, "SHORT", timeline.ShortKey(f.key))
		runWithEnv(nil, append(strings.Fields(command), "--data", f.data)...).want(t, code, want)
	}
	check("describe SHORT", 0, f.key)
	check("describe "+f.key[len("mrk-"):][:4], 0, f.key)
	check("diff SHORT us-east-1 eu-west-1", 0, "REPLICA")
	check("events --key SHORT", 0, "ReplicateKey to eu-west-1")
	check("audit --key SHORT", 0, "CreateKey")
	check("lag --key SHORT", 0, f.key)
	check("loss us-east-1 --key SHORT", 0, "")
	check("loss us-east-1 --ready-in eu-west-1 --key SHORT", 3, "alias/orders only in")
	check("explain --principal arn:aws:iam::000000000000:root --action kms:Encrypt --key SHORT", 0, f.key)
	check("force-promote SHORT --region eu-west-1 --accept-data-loss", 2, "neither a key ID")
	check("describe 1234abcd", 1, "no key ID starts with 1234abcd")

	create := func(id string) {
		f.call(t, "CreateKey", map[string]any{"Tags": []any{map[string]any{"TagKey": "_custom_id_", "TagValue": id}}})
	}
	const deleted = "1234abcd-0000-4000-8000-000000000001"
	create(deleted)
	f.call(t, "ScheduleKeyDeletion", map[string]any{"KeyId": deleted})
	check("clock advance 32d", 0, "")
	check("events --brief --key 1234abcd", 0, "key is deleted")
	create("1234abcd-0000-4000-8000-000000000002")
	check("describe 1234abcd", 2, "ambiguous, because 2 key IDs start with it: use a full ID, such as "+deleted)
	check("describe 1234", 2, "ambiguous")
	check("events --brief --key 1234…0001", 0, "key is deleted")
	check("describe 1234...0002", 0, "1234abcd-0000-4000-8000-000000000002")
	check("force-promote 1234 --region eu-west-1 --accept-data-loss", 2, "neither a key ID")

	check("kill eu-west-1", 0, "")
	check("describe SHORT --region us-east-1", 0, "not every event log could be searched")
	check("describe ffffffff", 3, "cannot find a key ID")
}

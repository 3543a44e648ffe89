package explore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func (f *fixture) resolve(region, alias string) string {
	f.t.Helper()
	return f.send(region, "DescribeKey", fmt.Sprintf(`{"KeyId": %q}`, alias)).at("KeyMetadata.KeyId")
}

func (f *fixture) putPolicy(key, statement string) {
	f.t.Helper()
	policy := `{"Version": "2012-10-17", "Statement": [` +
		`{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}, ` + statement + `]}`
	f.send(east, "PutKeyPolicy", fmt.Sprintf(`{"KeyId": %q, "Policy": %q}`, key, policy))
}

func deny(action string) string {
	return `{"Effect": "Deny", "Principal": "*", "Action": "kms:` + action + `", "Resource": "*"}`
}

func TestAliasMovesOnceAtTheSelectedCall(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	r := f.start("alias-moved:DescribeKey,region=" + west + ",skip=1")
	f.send(west, "Encrypt", encrypt)
	f.resolve(west, globalKey)
	for _, region := range []string{east, west} {
		if f.resolve(region, "alias/orders") != globalKey {
			t.Errorf("the alias has moved too early in %s", region)
		}
	}
	moved := f.resolve(west, "alias/orders")
	for _, region := range []string{east, west} {
		if got := f.resolve(region, "alias/orders"); got == globalKey || got != moved {
			t.Errorf("the alias names %s in %s, want the new key %s", got, region, moved)
		}
	}
	wantText(t, hitPattern(r), "....x..")
}

func TestReplacementKeyEqualsTheOldOne(t *testing.T) {
	t.Parallel()
	f := newFixture(t, testOptions(t, nil))
	old := f.createKey(`{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC", "Description": "old",
		"Tags": [{"TagKey": "a", "TagValue": "b=c"}, {"TagKey": "d=e", "TagValue": "f"}]}`)
	f.createAlias(east, "alias/a", old)
	f.createAlias(east, "alias/b", old)
	f.createAlias(east, "alias/other", globalKey)
	f.putPolicy(old, deny("DisableKey"))
	grant := func(fields string) {
		f.send(east, "CreateGrant", fmt.Sprintf(`{"KeyId": %q, "Operations": ["VerifyMac"], %s}`, old, fields))
	}
	const grantee = `"GranteePrincipal": "arn:aws:iam::111122223333:root"`
	grant(grantee)
	uses := func(operation, alias string) Call {
		return Call{Operation: operation, aliases: []ref{{defaultAccount, alias}}}
	}
	f.start("alias-moved:DescribeKey", uses("DescribeKey", "alias/a"), uses("Encrypt", "alias/other"))
	if n := f.send(east, "ListKeys", "{}").at("Keys.#"); n != "3" {
		t.Errorf("got %s keys, want one replacement that is ready before the command needs it", n)
	}
	grant(grantee + `, "Name": "by-command", "RetiringPrincipal": "arn:aws:iam::444455556666:root"`)
	if a, b := f.resolve(east, "alias/a"), f.resolve(east, "alias/b"); a == old || a != b {
		t.Errorf("the aliases of %s have moved to %s and %s, want one new key", old, a, b)
	}

	tags := f.send(east, "ListResourceTags", fmt.Sprintf(`{"KeyId": %q}`, f.resolve(east, "alias/a")))
	wantText(t, tags.at("Tags.0.TagKey")+" "+tags.at("Tags.1.TagKey"), "a d=e")

	facts := map[string][]string{} // by the key's label
	for line := range strings.Lines(factsOf(f.finish().state, "") + "\n") {
		for _, label := range []string{"existing key", "new key"} {
			if strings.Contains(line, label) && !strings.HasPrefix(line, "alias/") {
				facts[label] = append(facts[label], strings.Replace(line, label, "KEY", 1))
			}
		}
	}
	slices.Sort(facts["new key"])
	slices.Sort(facts["existing key"])
	wantText(t, strings.Join(facts["new key"], ""), strings.Join(facts["existing key"], ""))
}

func TestReplicaThatTheCommandAddsDoesNotStopAnAliasMove(t *testing.T) {
	t.Parallel()
	o := testOptions(t, nil)
	o.Regions = []string{east, west}
	f := newFixture(t, o)
	f.send(east, "CreateAlias", addAlias)
	r := f.start("alias-moved:DescribeKey")
	f.send(east, "ReplicateKey", `{"KeyId": "`+globalKey+`", "ReplicaRegion": "`+west+`"}`)
	if f.resolve(east, "alias/orders") == globalKey || r.injectErr != nil {
		t.Errorf("the alias has not moved: %v", r.injectErr)
	}
}

func TestPrimaryMovesOncePerExistingKey(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	single := f.createKey("{}")
	r := f.start("primary-moved")
	primaryOf := func(key string) string {
		return f.send(east, "DescribeKey", `{"KeyId": "`+key+`"}`).at("KeyMetadata.MultiRegionConfiguration.PrimaryKey.Region")
	}
	replicatedKey := func() string {
		key := f.createKey(`{"MultiRegion": true}`)
		f.send(east, "ReplicateKey", `{"KeyId": "`+key+`", "ReplicaRegion": "`+west+`"}`)
		return key
	}
	f.resolve(east, single)
	var marked string
	f.marked(func() { marked = replicatedKey() })
	own := replicatedKey()
	wantText(t, primaryOf(globalKey)+" "+primaryOf(marked)+" "+primaryOf(own), west+" "+west+" "+east)
	wantText(t, hitPattern(r), "...x..")

	f.marked(func() { marked = replicatedKey() })
	f.control("POST /replication/pause", "{}") // a handoff could not complete
	if state := f.send(east, "DescribeKey", `{"KeyId": "`+marked+`"}`).at("KeyMetadata.KeyState"); state != "Enabled" {
		t.Errorf("the key is %s while the command has paused replication", state)
	}
	must(t, r.injectErr)
}

// The command must meet the moved primary, not a handoff whose progress depends on timing.
func TestPrimaryHasMovedBeforeTheCommandStarts(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	f.start("primary-moved")
	for _, region := range []string{east, west} {
		var out kmsapi.DescribeKeyResponse
		in := &kmsapi.DescribeKeyRequest{KeyId: new(globalKey)}
		must(t, f.sendAsRoot(t.Context(), region, "000000000000", "DescribeKey", in, &out))
		wantText(t, string(*out.KeyMetadata.KeyState), "Enabled")
	}
}

func TestKeyPolicyThatStopsTheOperatorIsAnObstacle(t *testing.T) {
	t.Parallel()
	for id, action := range map[string]string{"alias-moved:DescribeKey": "UpdateAlias", "primary-moved": "UpdatePrimaryRegion"} {
		f := newFixture(t, replicated(t))
		f.putPolicy(globalKey, deny(action))
		r := f.start(id)
		f.resolve(east, "alias/orders")
		if r.injectErr == nil || !strings.Contains(r.injectErr.Error(), "AccessDenied") || r.hits > 0 {
			t.Errorf("%s: got %v after %d hits", id, r.injectErr, r.hits)
		}
	}
}

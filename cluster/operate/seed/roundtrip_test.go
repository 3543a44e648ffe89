package seed_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// fragments are strings that YAML, JSON, text decoding or a terminal treats specially.
var fragments = []string{
	"a", "key 5", " ", "  ", "\t", "\n", "\r", "\r\n", "\x00", "\x1b[2J", "\x7f", "\u0085", "\u00a0", "\u202f", "\u2028", "\ufeff", "\ufffd", "\uffff",
	"é", "Ł", "🚀", `\ud83d\ude80`, `\u0141`, `\`, `"`, "'", ":", ": ", "- ", "? ", " #", "&a", "*a", "!!", "|", ">", "%", "@", "`", "```", ",",
	"{", "}", "[", "]", "---", "<<", "=", "~", "null", "true", "no", "0x1f", "1e3", "007", "2012-10-17", "aws:", "R&D (Berlin)",
	"\tx\ny", "\n\u00a0x", strings.Repeat("\u00a0", 100),
}

func hostileText(r *rand.Rand) string {
	var b strings.Builder
	for range r.IntN(5) {
		b.WriteString(fragments[r.IntN(len(fragments))])
	}
	return b.String()
}

// hostileKey holds the free-text settings of a key.
type hostileKey struct {
	description, policy string
	tags, context       map[string]string
}

func hostileAccount(r *rand.Rand, count int) (map[string]hostileKey, mockAccount) {
	keys := map[string]hostileKey{}
	for i := range count {
		k := hostileKey{description: hostileText(r), tags: map[string]string{}, context: map[string]string{}}
		k.policy = policyFor(ownerRoot, object{"Sid": hostileText(r)})["Policy"].(string)
		for range 3 {
			k.tags[hostileText(r)] = hostileText(r)
			k.context[hostileText(r)] = strings.ReplaceAll(hostileText(r), fragments[len(fragments)-1], "") // at most 384 characters
		}
		keys[fmt.Sprintf("00000000-0000-4000-8000-%012d", i)] = k
	}
	return keys, func(_, operation, id string) object {
		k, tags := keys[id], []object{}
		switch operation {
		case "ListKeys":
			return keyList(slices.Sorted(maps.Keys(keys))...)
		case "DescribeKey":
			return metadata(object{"Description": k.description})
		case "GetKeyPolicy":
			return object{"Policy": k.policy}
		case "ListGrants":
			return grantList(object{"GranteePrincipal": ownerRole, "Constraints": object{"EncryptionContextSubset": k.context}})
		case "ListResourceTags":
			for key, value := range k.tags {
				tags = append(tags, object{"TagKey": key, "TagValue": value})
			}
			return object{"Tags": tags}
		}
		return nil
	}
}

// checkKey compares a loaded key with its original. Only a tag may be missing, and only if left lists it.
func checkKey(t *testing.T, id string, got, want hostileKey, left []string) {
	t.Helper()
	tags := maps.Clone(want.tags)
	maps.DeleteFunc(tags, func(key, _ string) bool {
		return slices.ContainsFunc(left, func(line string) bool {
			return strings.HasPrefix(line, id+" in "+east+": tag "+strconv.Quote(key)+": ")
		})
	})
	var gotPolicy, wantPolicy any
	kmstest.OK(t, json.Unmarshal([]byte(got.policy), &gotPolicy))
	kmstest.OK(t, json.Unmarshal([]byte(want.policy), &wantPolicy))
	if got.description != want.description {
		t.Errorf("key %s: description = %q, want %q", id, got.description, want.description)
	}
	if !maps.Equal(got.tags, tags) {
		t.Errorf("key %s: tags = %q, want %q", id, got.tags, tags)
	}
	if !maps.Equal(got.context, want.context) {
		t.Errorf("key %s: encryption context = %q, want %q", id, got.context, want.context)
	}
	if diff := cmp.Diff(wantPolicy, gotPolicy); diff != "" {
		t.Errorf("key %s: policy (-want +got):\n%s", id, diff)
	}
}

func TestFromRoundTripsThroughParse(t *testing.T) {
	sizetest.Slow(t)
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			want, a := hostileAccount(rand.New(rand.NewPCG(seed, 1)), 25)
			exported := export(t, a, east)
			keys := parse(t, exported.File)
			if len(keys) != len(want) {
				t.Fatalf("%d of %d keys; left out %q", len(keys), len(want), exported.Omitted)
			}
			for _, k := range keys {
				got := hostileKey{deref(k.Create.Description), deref(k.Create.Policy), map[string]string{}, k.Grants[0].Constraints.EncryptionContextSubset}
				for _, tag := range k.Create.Tags {
					got.tags[*tag.TagKey] = *tag.TagValue
				}
				checkKey(t, k.ID, got, want[k.ID], exported.Omitted)
			}
		})
	}
}

func TestFromRoundTripsThroughCluster(t *testing.T) {
	sizetest.Slow(t)
	want, a := hostileAccount(rand.New(rand.NewPCG(0, 2)), 60)
	exported := export(t, a, east)
	user := serve(t, exported.File, east).In(east).As(owner, "test")
	for id := range want {
		m, err := user.Describe(id)
		kmstest.OK(t, err)
		policy, err := user.GetKeyPolicy(t.Context(), &kms.GetKeyPolicyInput{KeyId: &id})
		kmstest.OK(t, err)
		grants, err := user.ListGrants(t.Context(), &kms.ListGrantsInput{KeyId: &id})
		kmstest.OK(t, err)
		tags, err := user.ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: &id})
		kmstest.OK(t, err)
		got := hostileKey{aws.ToString(m.Description), *policy.Policy, map[string]string{}, grants.Grants[0].Constraints.EncryptionContextSubset}
		for _, tag := range tags.Tags {
			got.tags[*tag.TagKey] = aws.ToString(tag.TagValue)
		}
		checkKey(t, id, got, want[id], exported.Omitted)
	}
}

// GetKeyPolicy indents a policy, which can make it longer than PutKeyPolicy allows.
func TestFromCompactsLongPolicy(t *testing.T) {
	compact := policyFor(ownerRoot, nil)["Policy"].(string)
	exported := export(t, responses(map[string]object{"GetKeyPolicy": {"Policy": "{" + strings.Repeat(" ", 40_000) + compact[1:]}}), east)
	if keys := parse(t, exported.File); len(keys) != 1 || deref(keys[0].Create.Policy) != compact {
		t.Errorf("want the compact policy in\n%.2000s", exported.File)
	}
}

package readiness

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client/keyscan"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// A fix is a command only if it cannot do harm: afterwards the target Region allows nothing new that the source
// denies, and nothing fails there that worked. So a command only adds what the source has, and only to a replica
// that is as strict as the source's key. Any other fix is a description that starts with its risk.

// plannedReplica returns the key's replica or, if it has none, the one that replicateFix would create.
func (d *diagnosis) plannedReplica() *regionalKey {
	if d.replica != nil {
		return d.replica
	}
	replica := &regionalKey{OwnState: &adminapi.OwnState{Policy: d.replicaPolicy()}, key: d.key}
	replica.key.Region, replica.tags = d.Target, tagValues(d.replicaTags())
	return replica
}

// riskOfAllowing returns the reason why a copy of a grant or an Allow statement for the callers could let the
// target Region allow what the source denies, or "" if there is none.
func (d *diagnosis) riskOfAllowing(callers principalSet) string {
	id := fmt.Sprint(callers)
	risk, cached := d.sourceKey.allowingRisks[id]
	if cached {
		return risk
	}
	replica := d.plannedReplica()
	if !includes(replica.effects(d.Source, callers), d.sourceKey.effects(d.Target, callers), true) {
		risk = "the replica's policy lacks a Deny of the key's policy in " + d.Source
	} else if name := d.regionalTest(replica, callers); name != "" {
		risk = "a policy tests " + name + ", which can have another result in " + d.Target
	}
	d.sourceKey.allowingRisks[id] = risk
	return risk
}

// riskOfEnabling is like riskOfAllowing for making the replica usable or giving it an alias, which affects all whom
// it allows.
func (d *diagnosis) riskOfEnabling() string {
	if d.sourceKey.enablingRisk != nil {
		return *d.sourceKey.enablingRisk
	}
	replica := d.plannedReplica()
	risk := "the replica's policy or grants allow more than those in " + d.Source
	own, other := d.sourceKey.effects(d.Target, everyone), replica.effects(d.Source, everyone)
	if includes(own, other, false) && includes(grantSet(d.sourceKey), grantSet(replica), false) {
		risk = d.riskOfAllowing(d.admitted(replica))
	}
	d.sourceKey.enablingRisk = &risk
	return risk
}

// includes reports whether the effects in set include all those in part that deny, or else all those that allow.
func includes(set, part map[string]bool, deny bool) bool {
	for effect, denies := range part {
		if _, found := set[effect]; denies == deny && !found {
			return false
		}
	}
	return true
}

// grantSet returns a key's grants in the form of [regionalKey.effects].
func grantSet(k *regionalKey) map[string]bool {
	set := map[string]bool{}
	for _, g := range k.GrantList {
		set[jsonText(grantArgs(g))] = false
	}
	return set
}

// regionalTest names a test by which a policy can tell the replica from the key for one of the callers, or returns
// "". It ignores a Region's name where [regionalKey.effects] has compared it.
func (d *diagnosis) regionalTest(replica *regionalKey, callers principalSet) string {
	var tests []policy.Condition
	for _, t := range testsOf(slices.Concat(d.sourceKey.statementsFor(callers), replica.statementsFor(callers))) {
		if d.probes(t, d.Source) != nil {
			t.Values = slices.DeleteFunc(slices.Clone(t.Values), func(v string) bool {
				return swapRegions(jsonText(v), d.Source, d.Target) != jsonText(v)
			})
		}
		tests = append(tests, t)
	}
	// Only a Deny in the source or an Allow in the target can make the target more permissive.
	iam := slices.DeleteFunc(d.iamStatementsFor(callers, replica.key), func(s policy.Statement) bool {
		if s.Deny {
			return !mayApply(s, d.sourceKey.key)
		}
		return !mayApply(s, replica.key)
	})
	for _, t := range slices.Concat(tests, testsOf(iam)) {
		text := strings.ToLower(fmt.Sprint(t.Key, t.Values)) // the values can have policy variables
		differs := strings.Contains(text, "kms:multiregionkeytype") || strings.Contains(text, "kms:resourcealiases") ||
			strings.Contains(text, "${aws:requestedregion")
		if strings.Contains(text, "aws:resourcetag/") && !maps.Equal(d.sourceKey.tags, replica.tags) {
			differs = true
		}
		if differs || d.dependsOnRegion(t) {
			return cmp.Or(t.Key, "the key's ARN")
		}
	}
	return ""
}

var policyVariable = regexp.MustCompile(`\$\{.*?}`)

// dependsOnRegion reports whether a test can have different results in the two Regions.
func (d *diagnosis) dependsOnRegion(c policy.Condition) bool {
	source, target := d.probes(c, d.Source), d.probes(c, d.Target)
	if source == nil {
		values := jsonText(c.Values)
		return strings.Contains(values, d.Source) || strings.Contains(values, d.Target)
	}
	for _, value := range c.Values { // a variable can match nothing, as below, or anything
		widened := c
		widened.Values = []string{policyVariable.ReplaceAllString(value, "*")}
		if widened.Values[0] != value && d.dependsOnRegion(widened) {
			return true
		}
	}
	for i := range source {
		inSource, inTarget := matches(c.Values, source[i]), matches(c.Values, target[i])
		allowsOnlySource := c.Operator == "Allow" && !inTarget // which is harmless
		if inSource != inTarget && !allowsOnlySource {
			return true
		}
	}
	return false
}

// probes returns what requests to a Region can have for a test's key, or nil if that does not include the Region.
func (d *diagnosis) probes(c policy.Condition, region string) (values []string) {
	switch strings.ToLower(c.Key) {
	case "": // the resource
		return []string{moveARN(d.ARN, d.Source, region)}
	case "aws:requestedregion":
		return []string{region}
	case "kms:viaservice":
		for _, value := range c.Values {
			label, _, _ := strings.Cut(value, ".")
			for end := range len(label) + 1 { // the service's name can end at any wildcard, as in s3*east*
				host := label[:end] + "." + region + ".amazonaws.com"
				values = append(values, host, host+".cn")
			}
		}
	}
	return values
}

// cliCommand returns an operation of the AWS CLI for a Region, quoted for a shell.
func cliCommand(operation, region string, args ...string) string {
	words := []string{operation, "--region", region}
	for _, arg := range args {
		if escaped := escape.Line(arg); json.Valid([]byte(escaped)) { // JSON's own escapes work in every shell
			arg = escaped
		}
		words = append(words, arg)
	}
	return shellquote.Join(words...)
}

// fixWithRisk returns calls as a command if there is no risk, and otherwise as a description.
func (d *diagnosis) fixWithRisk(risk string, calls ...string) string {
	if risk != "" {
		return withRisk(risk, "use "+strings.Join(calls, ", then "))
	}
	if d.inSource.AssumedIAM {
		d.Notes = append(d.Notes, "the commands assume that IAM policies which were not given treat both Regions alike")
	}
	return "aws kms " + strings.Join(calls, " && aws kms ")
}

// withRisk puts the risk, if any, before the description of an edit.
func withRisk(risk, edit string) string {
	if risk == "" {
		return edit
	}
	return "this has a risk: " + risk + ". If you accept it, " + edit
}

func (d *diagnosis) replicaPolicy() string {
	return swapRegions(jsonText(json.RawMessage(d.sourceKey.Policy)), d.Source, d.Target)
}

// replicaTags returns the key's tags without those that only AWS can set.
func (d *diagnosis) replicaTags() []kmsapi.Tag {
	reserved := func(tag kmsapi.Tag) bool { return strings.HasPrefix(text(tag.TagKey), "aws:") }
	return slices.DeleteFunc(slices.Clone(d.sourceKey.TagList), reserved)
}

// replicateFix creates a replica with the key's policy and tags. It would otherwise get the default policy.
func (d *diagnosis) replicateFix() string {
	args := []string{"--key-id", d.key.ID, "--replica-region", d.Target, "--policy", d.replicaPolicy()}
	if tags := d.replicaTags(); len(tags) > 0 {
		args = append(args, "--tags", jsonText(tags))
	}
	risk := d.riskOfEnabling()
	if risk == "" && strings.Contains(d.sourceKey.Policy, keyscan.DeletedAccount+":user/deleted-") {
		risk = "the policy names a deleted principal, and KMS rejects it until you remove that"
	}
	return d.fixWithRisk(risk, cliCommand("replicate-key", d.sourceKey.primary, args...))
}

// grantFix copies a grant to the replica. Its name and retiring principal let its owner find and retire it.
func (d *diagnosis) grantFix(g kmsapi.GrantListEntry) string {
	if d.namesLostResource(g) {
		return "this grant names a lost resource: create one in " + d.Target + " with a grant of its own"
	}
	args := append([]string{"--key-id", d.key.ID}, grantArgs(g)...)
	if g.GranteeServicePrincipal != nil {
		args[slices.Index(args, "--grantee-principal")] = "--grantee-service-principal"
	}
	if text(g.Name) != "" {
		args = append(args, "--name", *g.Name)
	}
	if g.RetiringServicePrincipal != nil {
		args = append(args, "--retiring-service-principal", *g.RetiringServicePrincipal)
	} else if g.RetiringPrincipal != nil {
		args = append(args, "--retiring-principal", *g.RetiringPrincipal)
	}
	for i, arg := range args {
		if _, isService := serviceName(arg); isService {
			args[i] = d.moveService(arg)
		}
	}
	create := cliCommand("create-grant", d.Target, args...)
	if d.contextRewritten && strings.Contains(jsonText(g.Constraints), ":"+d.Source+":") {
		risk := "the grant is for a resource in " + d.Target + ", and the service creates one when you deploy that"
		moved := strings.NewReplacer(":"+d.Source+":", ":"+d.Target+":", "."+d.Source+".", "."+d.Target+".")
		return d.fixWithRisk(risk, moved.Replace(create))
	}
	return d.fixWithRisk(d.riskOfAllowing(principalSet{parsePrincipal(grantee(g))}), create)
}

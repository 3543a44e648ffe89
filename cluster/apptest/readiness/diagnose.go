package readiness

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region"
)

// A diagnosis finds the obstacles to one use of a key in the target Region.
type diagnosis struct {
	*check
	*Use
	group              *Group
	inSource, inTarget region.Prediction
	sourceKey, replica *regionalKey // nil if the Region lacks the key
}

// found records an obstacle. fix is an AWS CLI command or an instruction. Groups share equal findings.
func (d *diagnosis) found(result, cause, fix, format string, args ...any) {
	f, g := &Finding{Result: result, Cause: cause, Key: d.ARN, Message: fmt.Sprintf(format, args...), Fix: fix}, d.group
	failsOnlyInTarget := result == Fails && cause != "fails-in-both" && d.inSource.Allowed
	if g.isGrantOrService() && !failsOnlyInTarget {
		if result == Fails && d.lackingFacts() == "" {
			d.assume(unproved, "these are no longer needed, because %s now rejects them: %s", d.Source, f.Message)
		} else {
			d.assume(unproved, "these work, although %s", f.Message)
		}
		if g.Result != Fails {
			g.Result = notCounted
		}
		return
	}
	id := f.Key + f.Message + f.Fix
	f = cmp.Or(d.findings[id], f)
	d.findings[id] = f
	if n := len(f.Groups); n == 0 || f.Groups[n-1] != g { // ReEncrypt can meet an obstacle twice
		f.Groups = append(f.Groups, g)
		f.Requests += g.Requests
	}
	if g.Result != Fails {
		g.Result = result
	}
}

func (d *diagnosis) run() {
	d.inSource, d.inTarget = d.predictions[0], d.predictions[1]
	d.sourceKey, d.replica = d.source.find(d.key), d.target.find(d.key)
	switch id, readErr := d.key.ID, d.readError(d.key); {
	case d.group.Operation == "GenerateRandom": // has no key
		d.checkAccess()
	case readErr != nil:
		d.found(unknown, "missing-key", "use credentials that may read the key in both Regions", "%v", readErr)
		return
	case d.sourceKey == nil:
		d.foundNoKey()
		return
	case !arn.IsMultiRegion(id):
		const fix = "move the clients and their data to a new key from `aws kms create-key --multi-region`"
		d.found(Fails, "single-region", fix, "%s is a single-Region key", id)
		return
	case d.replica == nil:
		d.found(Fails, "no-replica", d.replicateFix(), "%s has no replica in %s", id, d.Target)
		d.checkAlias()
	default:
		d.checkAlias()
		d.checkState()
		d.checkAccess()
	}
	d.noteAssumptions()
	there := d.requestIn(d.Target, d.Use)
	allowedByKey := d.inTarget.Allowed && !d.inTarget.NeedsIAM
	needsIAM := d.inSource.NeedsIAM && !allowedByKey
	mayNeedIAM := d.targetAllowsAsMuch() && mayLoseAccess(d.inSource.CasesWithIAM, d.inTarget.Cases)
	if d.inSource.AssumedIAM && (needsIAM || mayNeedIAM) && !d.group.byService {
		addToSet(d.RequiredIAM, d.group.Caller, "kms:"+there.Permission+" on "+cmp.Or(there.Key, "*"))
	}
	if name, _ := arn.Parse(d.Name); name.Form.IsARN() && !d.group.byService {
		addToSet(d.TargetARNs, d.Name, cmp.Or(there.Alias, there.Key))
	}
	if d.contextRewritten {
		d.Notes = append(d.Notes, "in the encryption context of a service's request, "+
			"an ARN of "+d.Source+" was evaluated as that of "+d.Target)
	}
}

// foundNoKey reports a key that the source Region lacks.
func (d *diagnosis) foundNoKey() {
	fix := "if the key still exists, see what `meridian seed from` left out"
	switch {
	case d.ARN == "" || d.knownIDs[d.key.Account]:
	case d.knownIDs[d.key.ID]:
		d.Notes = append(d.Notes, "account "+d.key.Account+" in the records matches no key: seed without --account")
	default:
		fix = "check the same records with the keys of account " + d.key.Account
	}
	name := cmp.Or(d.ARN, d.Name, "for records that name none")
	d.found(unknown, "missing-key", fix, "found no key %s", name)
}

func (d *diagnosis) checkAlias() {
	was, _ := arn.ParseKey(d.inSource.AliasTarget)
	is, _ := arn.ParseKey(d.inTarget.AliasTarget)
	switch args := []string{"--alias-name", d.alias, "--target-key-id", d.key.ID}; {
	case d.alias == "" || is.ID == d.key.ID:
	case was.ID != d.key.ID:
		d.found(Fails, "fails-in-both", "name the old key by its ARN to decrypt or verify old data",
			"%s no longer names %s, in %s either", d.alias, d.key.ID, d.Source)
	case is.ID == "":
		fix := d.fixWithRisk(d.riskOfEnabling(), cliCommand("create-alias", d.Target, args...))
		d.found(Fails, "alias", fix, "%s does not exist in %s", d.alias, d.Target)
	default:
		risk := "the alias's users in " + d.Target + " could no longer decrypt or verify their data with it"
		fix := d.fixWithRisk(risk, cliCommand("update-alias", d.Target, args...))
		d.found(Fails, "alias", fix, "%s names the unrelated key %s", d.alias, is)
	}
}

func (d *diagnosis) checkState() {
	unusable := d.inTarget.Unusable
	if d.request.NewGrant != nil {
		unusable = d.replica.State != keystate.Enabled && d.replica.State != keystate.Updating
	}
	if !unusable && !d.lacksMaterial {
		return
	}
	state, risk := "is "+d.replica.State, d.riskOfEnabling()
	enable := cliCommand("enable-key", d.Target, "--key-id", d.key.ID)
	var fix string
	switch {
	case d.replica.State == keystate.Creating:
		fix = "wait until the replica is Enabled"
	case strings.HasSuffix(d.replica.State, "Deletion"):
		state = "is pending deletion"
		fix = d.fixWithRisk(risk, cliCommand("cancel-key-deletion", d.Target, "--key-id", d.key.ID), enable)
	case strings.HasSuffix(d.replica.State, keystate.Disabled):
		fix = d.fixWithRisk(risk, enable)
	default:
		state = "lacks key material"
		fix = withRisk(risk, "import the same material into the replica, or if KMS generated it, wait for replication")
	}
	d.found(Fails, "replica-state", fix, "%s %s in %s", d.key.ID, state, d.Target)
}

// checkAccess compares the authorization decisions of the two Regions.
func (d *diagnosis) checkAccess() {
	source, target, lacking := d.inSource, d.inTarget, d.lackingFacts()
	deniedByKey := target.Reason == "no-key-policy" || (target.Reason == "explicit-deny" && target.Statement > 0)
	switch {
	case lacking != "":
		d.found(unknown, "missing-fact", "send such a request to "+d.Target+" to find out",
			"the answer depends on %s, which the records lack", lacking)
	case target.Allowed && target.AssumedIAM && target.NeedsIAM && !source.NeedsIAM && d.sourceKey != nil:
		// The logged success did not depend on IAM, so it does not show what the caller's policies allow.
		d.foundPolicyOrGrant(unknown, "; "+d.Target+" leaves it to IAM policies, which the records do not show")
	case target.Allowed:
	case !source.Allowed:
		d.found(Fails, "fails-in-both", "if the caller still needs access, allow it in both Regions",
			"%s is denied in %s (%s), and now in %s too", d.group.Caller, d.Target, target.Reason, d.Source)
	case target.NeedsTags || target.NeedsAliases:
		d.foundLabels()
	case deniedByKey, target.Reason == "no-identity" && !source.NeedsIAM:
		d.foundPolicyOrGrant(Fails, "")
	default:
		fix := "allow kms:" + d.request.Permission + " on " + cmp.Or(d.requestIn(d.Target, d.Use).Key, "*")
		fix += " under the same conditions as in " + d.Source
		if target.Reason != "no-identity" {
			fix += "; it is denied (" + strings.TrimSpace(target.Reason+" "+target.By) + ")"
		}
		d.found(Fails, "iam-policy", fix, "IAM policies allow %s only in %s", d.group.Caller, d.Source)
	}
}

// lackingFacts names what the record would need to have for a definite decision, or returns "".
func (d *diagnosis) lackingFacts() string {
	caller, err := arn.ParsePrincipal(d.request.Principal)
	mayBeNamed := func() bool { // the replica's policy or a grant names a user or role of the caller's account
		return regexp.MustCompile(":" + caller.Account + ":[a-z-]+/").MatchString(jsonText(d.replica))
	}
	_, isService := serviceName(d.request.Principal)
	switch {
	case err != nil && !isService, d.group.crossAccountRecord && (!d.inSource.Allowed || mayBeNamed()):
		return "the caller's ARN"
	case d.incomplete:
		return "the request's parameters"
	case d.group.sessionPolicy && d.inTarget.Allowed:
		return "the caller's session policy"
	case d.targetAllowsAsMuch():
		return ""
	}
	missing := slices.Clone(d.inTarget.Missing)
	for i, key := range missing {
		if strings.HasPrefix(strings.ToLower(key), contextKey) {
			missing[i] = fmt.Sprintf("the name of the service's resource in %s (%s)", d.Target, key)
		}
	}
	return cmp.Or(strings.Join(missing, ", "), d.lackingServiceFact())
}

// targetAllowsAsMuch reports whether the target allows the request for all unknown facts about the caller with which
// the source does. Whether the caller's IAM policies allow it can be one of them.
func (d *diagnosis) targetAllowsAsMuch() bool {
	source, target := &d.inSource, &d.inTarget
	canCompare := source.Allowed && source.Cases != nil && target.Cases != nil
	return canCompare && !mayLoseAccess(source.Cases, target.Cases) &&
		!mayLoseAccess(source.CasesWithIAM, target.CasesWithIAM)
}

// mayLoseAccess reports whether the same facts can lead to a case in which the source allows and one in which the
// target denies.
func mayLoseAccess(source, target []policy.Case) bool {
	for _, s := range source {
		for _, t := range target {
			possible := s.MayAllow && t.MayDeny
			for id, favorable := range s.FavorsAllow {
				other, decided := t.FavorsAllow[id]
				possible = possible && (!decided || other == favorable)
			}
			if possible {
				return true
			}
		}
	}
	return false
}

// foundPolicyOrGrant reports the grant or key policy that allows the caller only in the source Region.
func (d *diagnosis) foundPolicyOrGrant(result, suffix string) {
	fix := "allow the caller in the replica's policy, or share the replica with it through AWS RAM"
	grants := d.sourceKey.GrantList
	grant := slices.IndexFunc(grants, func(g kmsapi.GrantListEntry) bool { return *g.GrantId == d.inSource.Grant })
	switch {
	case d.inTarget.Reason == "explicit-deny":
		fix = withRisk("a narrower Deny can also admit callers that "+d.Source+" denies",
			"change this statement of the replica's policy: "+statement(d.replica.Policy, d.inTarget.Statement))
	case grant >= 0:
		g := grants[grant]
		if d.group.isGrantOrService() && d.viaService && g.Constraints != nil {
			result = unknown // a service gets such a grant for each resource, once that is created
		}
		d.found(result, "grant", d.grantFix(g), "a grant allows %s only in %s%s", grantee(g), d.Source, suffix)
		return
	case d.inSource.Statement > 0:
		text := statement(d.replicaPolicy(), d.inSource.Statement)
		if d.contextRewritten {
			text = strings.ReplaceAll(text, ":"+d.Source+":", ":"+d.Target+":")
		}
		text = strings.ReplaceAll(text, `"PRIMARY"`, `"REPLICA"`)
		callers := everyone
		if all := d.sourceKey.statementsFor(everyone); d.inSource.Statement <= len(all) { // the policy may have changed
			callers = principalSetOf(all[d.inSource.Statement-1])
		}
		fix = withRisk(d.riskOfAllowing(callers), "add to the replica's policy: "+text)
	}
	d.found(result, "key-policy", fix, "the policy of %s allows this only in %s%s", d.key.ID, d.Source, suffix)
}

// foundLabels reports the tags and aliases that policies test and that differ between the Regions.
func (d *diagnosis) foundLabels() {
	id := d.key.ID
	risk := "it can change the access of every caller whose policies test the same"
	for _, tag := range slices.Concat(d.sourceKey.TagList, d.replica.TagList) {
		name := *tag.TagKey
		value, inSource := d.sourceKey.tags[name]
		other, inTarget := d.replica.tags[name]
		_, tested := d.classes.Class("aws:resourcetag/"+name, "")
		if !d.inTarget.NeedsTags || !tested || (value == other && inSource == inTarget) {
			continue
		}
		edit := cliCommand("untag-resource", d.Target, "--key-id", id, "--tag-keys", jsonText([]string{name}))
		if inSource {
			tag.TagValue = &value
			edit = cliCommand("tag-resource", d.Target, "--key-id", id, "--tags", jsonText([]kmsapi.Tag{tag}))
		}
		tester := "IAM policies test"
		if strings.Contains(strings.ToLower(d.replica.Policy), strings.ToLower("aws:ResourceTag/"+name)) {
			tester = "the key policy tests"
		}
		fix := d.fixWithRisk(risk, edit)
		d.found(Fails, "tag", fix, "%s the tag %q of %s, which differs in %s", tester, name, id, d.Target)
	}
	if d.inTarget.NeedsAliases {
		fix := withRisk(risk, "give the replica the same aliases: "+strings.Join(d.sourceKey.Aliases, ", "))
		d.found(Fails, "alias", fix, "IAM policies test the aliases of %s, which differ in %s", id, d.Target)
	}
}

// statement returns a policy's statement number n, counted from 1, on one line.
func statement(document string, n int) string {
	var doc struct{ Statement json.RawMessage }
	_ = json.Unmarshal([]byte(document), &doc) // the Region has parsed the policy
	var list []json.RawMessage
	if json.Unmarshal(doc.Statement, &list) == nil && 0 < n && n <= len(list) {
		return jsonText(list[n-1])
	}
	return jsonText(doc.Statement) // a single statement
}

func jsonText(v any) string {
	text, _ := json.Marshal(v) // cannot fail for the types used here
	return string(text)
}

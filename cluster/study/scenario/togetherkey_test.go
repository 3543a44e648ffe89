package scenario_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const (
	admin      = "arn:aws:iam::000000000000:role/admin"
	importNext = "import $k in us-east-1 material two ImportType=NEW_KEY_MATERIAL"
	autoRotate = "in us-east-1 EnableKeyRotation KeyId=$k RotationPeriodInDays=90\nwait until converged\n"
	eraseNext  = "in eu-west-1 DeleteImportedKeyMaterial KeyId=$k KeyMaterialId=$two"

	withImportedReplica = `title t
in us-east-1 CreateKey MultiRegion=true Origin=EXTERNAL
save $k = KeyId
import $k in us-east-1 material one
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1
wait until converged
import $k in eu-west-1 material one
wait until converged
`
	withNextInPrimary = withImportedReplica + importNext + "\nsave $two = KeyMaterialId\nwait until converged\n"
	withNextInBoth    = withNextInPrimary + "import $k in eu-west-1 material two\nwait until converged\n"
)

// withReplicaOf returns the steps that create a key with the given fields, and a replica. as is empty or names the account.
func withReplicaOf(fields, as string) string {
	return "title t\nin us-east-1 CreateKey MultiRegion=true " + fields + as + "\nsave $k = KeyId\n" +
		"in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1" + as + "\nwait until converged\n"
}

// putPolicy returns a step that gives the key a policy with the statement, besides one that allows root everything.
func putPolicy(region, statement string) string {
	return "in " + region + ` PutKeyPolicy KeyId=$k Policy={"Version":"2012-10-17","Statement":[
{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
{"Resource":"*",` + statement + "}]}\n"
}

func deny(region, action, condition string) string {
	if condition != "" {
		condition = `,"Condition":` + condition
	}
	return putPolicy(region, `"Effect":"Deny","Principal":"*","Action":"kms:`+action+`"`+condition)
}

func allowAdmin(region string) string {
	return putPolicy(region, `"Effect":"Allow","Principal":{"AWS":"`+admin+`"},"Action":"kms:*"`)
}

func block(lines ...string) string { return "together\n" + strings.Join(lines, "\n") + "\nend\n" }

// interruptionsOfOtherKeys returns questions about a key with each property that is not the default.
func interruptionsOfOtherKeys() []interruption {
	const otherAccount = " as 111122223333"
	const shortDeletion = "in eu-west-1 ScheduleKeyDeletion KeyId=$k PendingWindowInDays=7"
	return []interruption{
		{withReplica + autoRotate, rotate, "kill " + east},
		{withReplica + autoRotate, "in us-east-1 DisableKeyRotation KeyId=$k", partitionBoth},
		{withReplica, "in us-east-1 EnableKeyRotation KeyId=$k RotationPeriodInDays=180", "kill " + east},
		{withReplicaOf("KeySpec=ECC_NIST_P256 KeyUsage=SIGN_VERIFY", ""), movePrimary, partitionBoth},
		{withReplicaOf("", otherAccount), rotate + otherAccount, partitionBoth},
		{withReplica + shortDeletion + "\nwait until converged\n", "in eu-west-1 CancelKeyDeletion KeyId=$k", partitionBoth},
		{withReplica + deny(west, "ScheduleKeyDeletion", ""), movePrimary, partitionBoth},
		{withImportedReplica, importNext, "kill " + east},
		{withImportedReplica, "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2", "kill " + east},
		{withNextInBoth, rotate, "kill " + east},
		{withNextInBoth, eraseNext, partitionBoth},
	}
}

func TestBlockStartsFromRealKey(t *testing.T) {
	const hmac = "title t\nin us-east-1 CreateKey MultiRegion=true Origin=EXTERNAL KeySpec=HMAC_256 " +
		"KeyUsage=GENERATE_VERIFY_MAC\nsave $k = KeyId\nimport $k in us-east-1 material one\n" +
		"in us-east-1 DeleteImportedKeyMaterial KeyId=$k\n"
	for name, c := range map[string]struct {
		text     string
		outcomes []string
	}{
		"automatic rotations": {
			withReplica + autoRotate + "clock advance 200d\nwait until converged\n" + block(rotate),
			[]string{"ok => Enabled PRIMARY rotations 3, Enabled REPLICA rotations 3"},
		},
		"the period stays, or is the default": {
			withReplica + autoRotate +
				block("in us-east-1 EnableKeyRotation KeyId=$k", "in us-east-1 DisableKeyRotation KeyId=$k"),
			[]string{
				"ok, ok => Enabled PRIMARY automatic 365d, Enabled REPLICA automatic 365d",
				"ok, ok => Enabled PRIMARY automatic off, Enabled REPLICA automatic off",
			},
		},
		"a key spec without rotation": {
			withReplicaOf("KeySpec=HMAC_384 KeyUsage=GENERATE_VERIFY_MAC", "") + block(rotate),
			[]string{"UnsupportedOperationException => Enabled PRIMARY, Enabled REPLICA"},
		},
		"another account": {
			withReplicaOf("", " as 111122223333") + disableTwice,
			[]string{"ok, ok => Disabled PRIMARY, Disabled REPLICA"},
		},
		"another partition": {
			"regions cn-north-1 cn-northwest-1\n" + strings.NewReplacer(east, "cn-north-1", west, "cn-northwest-1").
				Replace(withReplicaOf("KeySpec=SM2 KeyUsage=SIGN_VERIFY", "")+disableTwice),
			[]string{"ok, ok => Disabled PRIMARY, Disabled REPLICA"},
		},
		"a short waiting period": {
			withReplica + "in eu-west-1 ScheduleKeyDeletion KeyId=$k PendingWindowInDays=7\nwait until converged\n" +
				block("in eu-west-1 CancelKeyDeletion KeyId=$k", "clock advance 30d"),
			[]string{"NotFoundException => Enabled PRIMARY, missing", "ok => Enabled PRIMARY, Disabled REPLICA"},
		},
		"a rotation of imported material": {
			withImportedReplica + block(importNext, "import $k in eu-west-1 material two", rotate),
			[]string{
				"ok, IncorrectKeyMaterialException, KMSInvalidStateException => " +
					"Enabled PRIMARY next imported, Enabled REPLICA next missing",
				"ok, ok, KMSInvalidStateException => Enabled PRIMARY next imported, Enabled REPLICA next imported",
				"ok, ok, ok => Enabled PRIMARY rotations 1, Enabled REPLICA rotations 1",
			},
		},
		"a replica erases the next material": {
			withNextInBoth + block(rotate, eraseNext),
			[]string{
				"KMSInvalidStateException, ok => Enabled PRIMARY next imported, Enabled REPLICA next missing",
				"ok, ok => Enabled PRIMARY rotations 1, PendingImport REPLICA rotations 1",
			},
		},
		"the primary lacks earlier material": {
			withNextInBoth + rotate + "\nwait until converged\n" +
				"in us-east-1 ListKeyRotations KeyId=$k IncludeKeyMaterial=ALL_KEY_MATERIAL\n" +
				"save $one = Rotations.0.KeyMaterialId\n" +
				"in us-east-1 DeleteImportedKeyMaterial KeyId=$k KeyMaterialId=$one\nwait until converged\n" +
				block("import $k in us-east-1 material two"),
			[]string{"ok => PendingImport PRIMARY rotations 1, Enabled REPLICA rotations 1"},
		},
		"the same material": {hmac + block("import $k in us-east-1 material one"), []string{"ok => Enabled PRIMARY"}},
		"other material": {
			hmac + block("import $k in us-east-1 material two"),
			[]string{"IncorrectKeyMaterialException => PendingImport PRIMARY"},
		},
		"a role": {
			withReplica + allowAdmin(east) + block(rotate+" as "+admin),
			[]string{"ok => Enabled PRIMARY rotations 1, Enabled REPLICA rotations 1"},
		},
		"a condition that the request meets": {
			withReplica + deny(west, "ScheduleKeyDeletion", `{"NumericGreaterThan":{"kms:ScheduleKeyDeletionPendingWindowInDays":"7"}}`) +
				block("in eu-west-1 ScheduleKeyDeletion KeyId=$k PendingWindowInDays=7"),
			[]string{"ok PendingDeletion => Enabled PRIMARY, PendingDeletion REPLICA"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			const expect = "\nexpect outcome "
			text := c.text + fmt.Sprint("expect outcomes ", len(c.outcomes)) + expect + strings.Join(c.outcomes, expect)
			report, out := runText(t, text)
			if report.Verdict != scenario.Passed {
				t.Fatal(out)
			}
			for _, o := range finalStep(report).Race.Outcomes {
				if !slices.Contains(c.outcomes, o.Text) {
					t.Errorf("unexpected outcome %s", o.Text)
				}
				if report, out := runText(t, o.Scenario); report.Verdict != scenario.Passed {
					t.Errorf("the exported outcome fails:\n%s", out)
				}
			}
		})
	}
}

// A client that has its import parameters already can import into a key that is Updating. An import step cannot.
func TestImportDuringMove(t *testing.T) {
	report, out := runText(t, withNextInPrimary+block("import $k in eu-west-1 material two", movePrimary)+`
expect outcome KMSInvalidStateException, ok => Enabled REPLICA next imported, Enabled PRIMARY next missing
expect outcome ok, ok => Enabled REPLICA next imported, Enabled PRIMARY next imported`)
	if report.Verdict != scenario.Passed {
		t.Error(out)
	}
}

func TestBlockIsRejected(t *testing.T) {
	const (
		deleteReplica = "in eu-west-1 ScheduleKeyDeletion KeyId=$k"
		replicate     = "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2"
		expiring      = "import $k in eu-west-1 material one ExpirationModel=KEY_MATERIAL_EXPIRES ValidTo=2026-01-20\n"
	)
	for _, c := range []struct{ text, want string }{
		{withReplica + autoRotate + "clock advance 80d\n" + block(rotate, "clock advance 30d"), "call DisableKeyRotation"},
		{withReplica + autoRotate + "clock advance 2159h50m\n" + block(rotate), "$k rotates at 2026-04-01"},
		{withImportedReplica + expiring + "wait until converged\n" + block(rotate, "clock advance 30d"), "expires in eu-west-1"},
		{withNextInBoth + "lag aws-like\n" + rotate + "\nwait until converged\n" + disableTwice, "$k is rotating"},
		{withImportedReplica + block("in us-east-1 DeleteImportedKeyMaterial KeyId=$k KeyMaterialId=0a"), "`import` that before"},
		{withReplica + "repeat 25\n" + rotate + "\nwait until converged\nend\n" + block(rotate), "26 key materials"},
		{withReplica + block(rotate+" as 111122223333"), "belongs to 000000000000"},

		{withReplica + deny(west, "DisableKey", "") + disableTwice, "kms:DisableKey on resource: arn:aws:kms:eu-west-1"},
		{withReplica + deny(west, "UpdatePrimaryRegion", "") + block(movePrimary), "on resource: arn:aws:kms:eu-west-1"},
		{withReplica + block(rotate+" as "+admin), "is not authorized to perform: kms:RotateKeyOnDemand"},
		{withReplica + allowAdmin(east) + block(replicate+" as "+admin), "kms:CreateKey"},
		{withImportedReplica + deny(east, "GetParametersForImport", "") + block(importNext), "kms:GetParametersForImport"},
		{
			withReplica + deny(east, "ReplicateKey", `{"StringEquals":{"kms:ReplicaRegion":"ap-southeast-2"}}`) + block(replicate),
			"explicit deny",
		},
		{ // only after the move
			withReplica + deny(west, "ScheduleKeyDeletion", `{"StringEquals":{"kms:MultiRegionKeyType":"PRIMARY"}}`) +
				block(movePrimary, deleteReplica),
			"explicit deny",
		},
	} {
		report, out := runText(t, c.text)
		if last := finalStep(report); last.Text != "together" || !strings.Contains(last.Want+last.Got, c.want) {
			t.Errorf("want a refusal with %q, got:\n%s", c.want, out)
		}
	}
}

func TestTableFollowsPolicyAndKeySpec(t *testing.T) {
	const isPrimary = `{"StringEquals":{"kms:MultiRegionKeyType":"PRIMARY"}}`
	signing := withReplicaOf("KeySpec=ECC_NIST_P256 KeyUsage=SIGN_VERIFY", "")
	for setup, want := range map[string][2]string{ // as a replica, and as the primary
		withReplica + deny(west, "Decrypt", ""):                    {"disable, delete", "all but use"},
		withReplica + deny(west, "ScheduleKeyDeletion", isPrimary): {"use, disable, delete", "all but delete"},
		withReplica + deny(west, "ReplicateKey", ""):               {"use, disable, delete", "all but replicate"},
		signing + deny(west, "Sign", ""):                           {"disable, delete", "all but use, rotate"},
	} {
		var got [2]string
		for _, o := range (interruption{setup, movePrimary, partitionBoth}).outcomes(t).Outcomes {
			if i := slices.Index([]string{"Enabled REPLICA", "Enabled PRIMARY"}, o.Keys[1].String()); i >= 0 {
				got[i] = o.Views[1].Summary
			}
		}
		if got != want {
			t.Errorf("eu-west-1 accepts %q, want %q, after:\n%s", got, want, setup)
		}
	}
}

func TestRealNodesAuthorizeBlock(t *testing.T) {
	sizetest.Slow(t)
	text := withReplica + autoRotate + deny(west, "DisableKey", "") + block(movePrimary, partitionBoth)
	checkPassesOnNodes(t, mustParse(t, text+"expect outcomes 7"))
}

func TestLossOfPrimaryWithThreeReplicas(t *testing.T) {
	sizetest.Slow(t)
	setup := "regions us-east-1 eu-west-1 ap-southeast-2 us-west-2\n" + threeMembers +
		"in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=us-west-2\nwait until converged\n"
	for request, want := range map[string]int{rotate: 30, movePrimary: 8} {
		if race := (interruption{setup, request, "kill " + east}).outcomes(t); len(race.Outcomes) != want {
			t.Errorf("%s has %d outcomes, want %d", request, len(race.Outcomes), want)
		}
	}
}

// The old primary passes the role on through the third Region, by anti-entropy.
func TestExportWaitsForRelayedMove(t *testing.T) {
	sizetest.Slow(t)
	q := interruption{threeMembers, "in eu-west-1 ScheduleKeyDeletion KeyId=$k\n" + movePrimary, partitionBoth}
	for i, o := range q.outcomes(t).Outcomes {
		if report, out := runText(t, o.Scenario); report.Verdict != scenario.Passed {
			t.Errorf("outcome %d:\n%s", i+1, out)
		}
		if o.Keys[0].State == "Updating" && o.Keys[1].State == "PendingReplicaDeletion" { // the relayed one
			checkPassesOnNodes(t, mustParse(t, o.Scenario))
		}
	}
}

func TestAssertionCannotPassByItsForm(t *testing.T) {
	three := interruption{threeMembers, movePrimary, partitionBoth}.text()
	rotated := interruption{withReplica + rotate + "\nwait until converged\n", movePrimary, partitionBoth}.text()
	requests := withReplica + block(movePrimary, "in eu-west-1 DisableKey KeyId=$k", "in eu-west-1 EnableKey KeyId=$k")
	for _, c := range []struct {
		text, pattern string
		want          scenario.Verdict
	}{
		{three, "… => … PRIMARY, … PRIMARY", scenario.BackendFailed},
		{three, "… => … PRIMARY", scenario.BackendFailed},
		{three, "… => … => … PRIMARY, … PRIMARY", scenario.BackendFailed},
		{three, "… => … PRIMARY, … PRIMARY, …", scenario.Failed},
		{three, "… => …PRIMARY…PRIMARY…", scenario.Failed},
		{three, "… => … => …PRIMARY…PRIMARY…", scenario.Passed},
		{requests, "ok, …Exception => …", scenario.BackendFailed},
		{rotated, "… => … PRIMARY, … PRIMARY", scenario.Failed},
		{rotated, "… => Enabled PRIMARY, Updating PRIMARY", scenario.Failed},
		{rotated, "… => … => Enabled REPLICA, Enabled PRIMARY", scenario.Failed},
		{withReplica + block(rotate), "… => … PRIMARY, … REPLICA", scenario.Failed},
		{withReplica + block(rotate), "… => Enabled PRIMARY, Enabled REPLICA", scenario.Passed}, // the key always rotates
		{withImportedReplica + block(importNext), "… => Enabled PRIMARY, Enabled REPLICA", scenario.Failed},
	} {
		if report, out := runText(t, c.text+"expect no outcome "+c.pattern); report.Verdict != c.want {
			t.Errorf("%s: verdict = %s, want %s:\n%s", c.pattern, report.Verdict, c.want, out)
		}
	}
}

func TestLegendExplainsEachWord(t *testing.T) {
	sizetest.Slow(t)
	known := []string{"response", "ok", "PRIMARY", "REPLICA", east, west, south} // and AWS's key states
	for _, q := range slices.Concat(interruptions(), interruptionsInThreeRegions(), interruptionsOfOtherKeys()) {
		report, out := runText(t, q.text())
		legend := out[strings.LastIndex(out, "\n\n"):]
		for _, o := range finalStep(report).Race.Outcomes {
			var text strings.Builder
			text.WriteString(o.Responses[0].String())
			for i, v := range o.Views {
				text.WriteString(" " + o.Report(i))
				if o.Keys[i].Role != "" {
					text.WriteString(" " + v.Summary)
				}
			}
			for word := range strings.FieldsSeq(strings.NewReplacer(",", "", "(", "", ")", "").Replace(text.String())) {
				isWord := word[0] >= 'a' && !slices.Contains(known, word)
				if isWord && !strings.Contains(legend, word) {
					t.Fatalf("the legend lacks %q:\n%s", word, out)
				}
			}
		}
	}
}

func TestTracesArePrintedOnRequest(t *testing.T) {
	s := mustParse(t, withReplica+updateAndDelete)
	for _, on := range []bool{false, true} {
		var out bytes.Buffer
		scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{Traces: on})
		if printed := strings.Contains(out.String(), "us-east-1: the handoff timeout passes"); printed != on {
			t.Errorf("Traces=%t:\n%s", on, &out)
		}
	}
}

func TestRegionThatAlwaysAcceptsTheSameHasNoColumn(t *testing.T) {
	_, out := runText(t, interruption{threeMembers, movePrimary, partitionBoth}.text())
	if want := "ap-southeast-2 always accepts: use, disable, delete\n"; !strings.Contains(out, want) {
		t.Errorf("the transcript lacks %q:\n%s", want, out)
	}
}

func TestCommentAfterStep(t *testing.T) {
	report, out := runText(t, withReplica+`in us-east-1 CreateKey Description=#1
expect Description = #1 # a value, and then a comment
together # the question
`+movePrimary+`
partition us-east-1 eu-west-1 # at any point
end # of the block
expect no outcome … => Enabled PRIMARY, Enabled PRIMARY # never two
wait until converged # again`)
	if report.Verdict != scenario.Passed {
		t.Error(out)
	}
}

func TestValueThatShellWouldReplaceIsRejected(t *testing.T) {
	const encrypt = "in us-east-1 Encrypt KeyId=$k Plaintext="
	for steps, want := range map[string]string{
		"in us-east-1 CreateKey Description='orders'":                  `write Description="orders"`,
		"in us-east-1 CreateKey Policy=file://policy.json":             "reads no files: write the contents after Policy=",
		"in us-east-1 UntagResource KeyId=$k TagKeys=file://f":         "reads no files",
		encrypt + "fileb://f":                                          "reads no files",
		encrypt + "'file://$k'":                                        "reads no files",
		encrypt + "text:'a'":                                           `write Plaintext=text:"a"`,
		encrypt + "text:$k":                                            "or Plaintext=JGs= for these very bytes",
		"in us-east-1 CreateKey\nexpect Description != 'orders'":       `write Description != "orders"`,
		"check us-east-1 $k Description = 'orders'":                    `write Description = "orders"`,
		"import $k in us-east-1 material m KeyMaterialDescription='a'": "single quotes",
	} {
		if _, err := scenario.Parse("test", withKey+steps); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q\n got  %v\n want %s", steps, err, want)
		}
	}
	mustParse(t, withKey+`in us-east-1 CreateKey Description="'file://f'"`+"\n"+encrypt+"text:$5\n"+
		encrypt+"file://f\nexpect error SerializationException")
}

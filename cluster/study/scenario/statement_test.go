package scenario_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

func TestValueForms(t *testing.T) {
	const (
		tag      = "in us-east-1 TagResource KeyId=$k Tags="
		listTags = "\nin us-east-1 ListResourceTags KeyId=$k\n"
		twoTags  = listTags + `expect Tags = [{"TagKey":"a","TagValue":"1"},{"TagKey":"b","TagValue":"$k"}]` + "\n"
		rejected = "\nexpect error SerializationException"

		quotedPolicy = `in us-east-1 CreateKey Policy='{"Statement": [
{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}]}'`
		expiring = "in us-east-1 CreateKey Origin=EXTERNAL\nsave $e = KeyId\n" +
			"import $e in us-east-1 material m ExpirationModel=KEY_MATERIAL_EXPIRES ValidTo="
		expires = "\ncheck us-east-1 $e ValidTo = 1769904000"
	)
	for _, steps := range []string{
		tag + "[{TagKey=a,TagValue=1},{TagKey=b,TagValue=$k}]" + twoTags,
		tag + "TagKey=a,TagValue=1 TagKey=b,TagValue=$k as 000000000000" + twoTags,
		tag + "[\r\n  {TagKey=a, TagValue=1},\n\n# ]\n\t{TagKey=b, TagValue=$k}\n] with strong" + twoTags +
			"in us-east-1 UntagResource TagKeys=a b KeyId=$k" + listTags + "expect Tags.# = 0",
		tag + "TagKey=a,TagValue=1" + listTags + "save $tags = Tags\nsave $name = Tags.0.TagKey\n" + tag + "$tags\n" +
			"in us-east-1 UntagResource KeyId=$k TagKeys=$name as 000000000000" + listTags + "expect Tags.# = 0",
		tag + "junk Tags=[]",
		tag + `'[{"TagKey": "a", "TagValue": "1"}, {"TagKey": "b", "TagValue": "$k"}]'` + twoTags,
		tag + "'TagKey=a,TagValue=1' 'TagKey'=b,TagValue='$k'" + twoTags +
			`in us-east-1 UntagResource KeyId=$k TagKeys="a" "b"` + listTags + "expect Tags.# = 0",
		quotedPolicy,
		quotedPolicy + "\nexpect error MalformedPolicyDocumentException",
		expiring + "2026-02-01" + expires,
		expiring + "2026-02-01T01:00:00+01:00" + expires,
		expiring + "2026-02-01" + rejected,
		tag + "TagKey=a,TagValue=1" + rejected,
		tag + "junk" + rejected,
		"in us-east-1 UntagResource KeyId=$k TagKeys=$k" + rejected,
		"lose the next answer\n" + tag + "TagKey=a,TagValue=1\nexpect unavailable\nagain" + rejected,
		"kill us-east-1\n" + tag + "junk\nexpect unavailable",
		"say A bracket [ in a sentence\n" + `in us-east-1 CreateKey Description="\"{"` + "\nexpect Description = \"\\\"{\"",
		"wait until converged\ntogether\nin us-east-1 DisableKey KeyId=$k\nend\nexpect outcome ... => Dis... PRIMARY",
	} {
		report, out := runSimulated(t, withKey+steps)
		checkPassed(t, report, out)
	}
}

func TestOneMistakeGetsOneError(t *testing.T) {
	const usesResponse = "\nsave $x = KeyId\nin us-east-1 DescribeKey KeyId=$x"
	for steps, want := range map[string]string{
		"in us-east-1 CreateKey Policy={\n\"a\": [\n1\n]" + usesResponse:       "line 4: unbalanced quote or bracket: the { ",
		"ask in us-east-1 CreateKey Policy={\n} Tags=[\n{}":                    "line 5: unbalanced quote or bracket: the [ ",
		"in us-east-1 CreateKey Policy={\n\"a: 1,\n\"b\": 2\n}" + usesResponse: `line 5: unbalanced quote or bracket: a " `,
		"in us-east-1 CreateKey Policy={\n}\nheel":                             "line 6: unknown word",
		"ask in us-east-1 CreatKey" + usesResponse:                             "line 4: unknown operation",
		"in us-east-1 CreateKey Tags=a" + usesResponse:                         "line 4: Tags must be JSON or [{TagKey=VALUE,TagValue=VALUE},…]: ",
		"in us-east-1 Decrypt EncryptionContext=[a]":                           "EncryptionContext must be JSON or {KEY=VALUE,…}: ",
		"in us-east-1 UntagResource TagKeys=a $b":                              `unknown variable "$b"`,
		"in us-east-1 UntagResource TagKeys=[a] b":                             "if it is part of TagKeys",
		"in us-east-1 ListKeys as arn:aws:iam::000000000000:user/a":            "invalid caller",
		"ask":                "usage: ask",
		"ask kill us-east-1": "cannot precede `kill`",
		"wait 61m":           "`clock advance 61m`",
		"sleep 5":            "invalid duration",
		"sleep":              "usage: wait DURATION",
	} {
		_, err := scenario.Parse("test", withKey+steps)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Count(err.Error(), ": line ") != 1 {
			t.Errorf("%q\n got  %v\n want only %s", steps, err, want)
		}
	}
}

func TestAmbiguousShorthandIsRejected(t *testing.T) {
	const untag = "in us-east-1 UntagResource KeyId=$k TagKeys="
	for steps, want := range map[string]string{
		untag + "[\n  team\n  env\n]":           "expected a comma",
		"ask  " + untag + "'[team\n\n  env]'":   "expected a comma",
		untag + "[\n  team\t# the owner\r\n]":   "a comment needs a line of its own",
		untag + "team env # the owner and more": "a comment needs a line of its own",
		untag + "[a\nb]\nexpect unavailable":    "expected a comma",
		untag + `cost\ center`:                  "a backslash",
		untag + `a\, b`:                         "a backslash",
	} {
		if _, err := scenario.Parse("test", withKey+steps); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q\n got  %v\n want %s", steps, err, want)
		}
	}
}

func TestOtherValuesJoinLinesWithSpaces(t *testing.T) {
	const policy = `{"Statement": [` + "\n" + `{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}]}`
	s := mustParse(t, withKey+"in us-east-1 CreateKey Description=[a\nb] Policy='"+policy+"'")
	script := strings.Join(s.Script(), "\n")
	if want := `--description '[a b]' --policy '{"Statement": [ {`; !strings.Contains(script, want) {
		t.Errorf("the script lacks %q:\n%s", want, script)
	}
}

func TestWaitLetsTimePass(t *testing.T) {
	mustParse(t, withKey+"wait 1h")
	report, out := runSimulated(t, replicating+"wait 5s\nsleep 1m\ncheck eu-west-1 $k is Enabled")
	checkPassed(t, report, out)
	if report.Seconds != 65 {
		t.Errorf("the run took %v virtual seconds, want 65", report.Seconds)
	}
}

func TestScriptOfQuestions(t *testing.T) {
	s := mustParse(t, withKey+"ask in us-east-1 UntagResource KeyId=$k TagKeys=[\na,\nb\n]\nexpect error\n"+
		"wait 1m\nhold 5s us-east-1 answers\nwait until us-east-1 alias/a is PRIMARY")
	script := strings.Join(s.Script(), "\n")
	for _, want := range []string{
		`--key-id "$k" --tag-keys '["a","b"]' # fails` + "\nsleep 60\nsleep 5\n",
		"MultiRegionKeyType --output text 2>&1 | grep -qw PRIMARY",
	} {
		if !strings.Contains(script, want) {
			t.Errorf("the script lacks %q:\n%s", want, script)
		}
	}
}

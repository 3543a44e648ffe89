package scenario_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

func TestPathsMeanTheSameEverywhere(t *testing.T) {
	for _, path := range []string{
		"EncryptionAlgorithms.0", "EncryptionAlgorithms[0]",
		"KeyMetadata.EncryptionAlgorithms.0", "KeyMetadata.EncryptionAlgorithms[0]",
	} {
		for steps, want := range map[string]scenario.Verdict{
			"expect PATH = SYMMETRIC_DEFAULT":              scenario.Passed,
			"expect PATH != SYMMETRIC_DEFAULT":             scenario.Failed,
			"expect PATH absent":                           scenario.Failed,
			"again\nexpect PATH exists":                    scenario.Passed,
			"save $a = PATH\ncheck us-east-1 $k PATH = $a": scenario.Passed,
			"check us-east-1 $k PATH = SM2PKE":             scenario.Failed,
		} {
			report, out := runText(t, withKey+strings.ReplaceAll(steps, "PATH", path))
			if report.Verdict != want || strings.Contains(out, "warning") {
				t.Errorf("%q with %s: want %s without a warning, got:\n%s", steps, path, want, out)
			}
		}
	}
}

func TestShortPathSavesKey(t *testing.T) {
	const text = "title t\nin us-east-1 CreateKey\nsave $k = KeyId"
	if report, _ := runText(t, text); len(report.Keys) != 1 {
		t.Errorf("the report has the keys %v, want $k", report.Keys)
	}
	s, err := scenario.Parse("test", text)
	if err != nil {
		t.Fatal(err)
	}
	if script := strings.Join(s.Script(), "\n"); !strings.Contains(script, "--query KeyMetadata.KeyId") {
		t.Errorf("the script does not query the full path:\n%s", script)
	}
}

func TestImpossibleAssertionIsRejected(t *testing.T) {
	for steps, want := range map[string]string{
		"expect KeySate != Enabled":                              "did you mean KeyMetadata.KeyState?",
		"expect KeySate absent":                                  "did you mean KeyMetadata.KeyState?",
		"expect KeyState != enabled":                             "KeyState is never enabled; did you mean Enabled?",
		"expect Plaintext != text:a":                             "CreateKey never returns Plaintext",
		"save $a = ARN":                                          "did you mean KeyMetadata.Arn?",
		"repeat 3\nagain\nexpect Enabled != True\nend":           "true or false",
		"wait until eu-west-1 $k State = Enabled":                "never returns State",
		"you \"Try\" until us-east-1 $k Origin = aws\nheal\nend": "AWS_KMS",
	} {
		_, err := scenario.Parse("test", withKey+steps)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error = %v, want %q in it", steps, err, want)
		}
	}
}

func TestStepThatTestsNothingDoesNotPass(t *testing.T) {
	const decrypt = "in us-east-1 Encrypt KeyId=$k Plaintext=text:password\nsave $c = CiphertextBlob\n" +
		"in us-east-1 Decrypt CiphertextBlob=$c\n"
	for steps, want := range map[string]string{
		decrypt + "expect Plaintext != password": "write text:password",
		"again\nexpect KeyState != $k":           "KeyState is never $k",
		"partition us-east-1/1 us-east-1":        "covers no link",
	} {
		report, out := runText(t, withKey+steps)
		if report.Verdict == scenario.Passed || !strings.Contains(out, want) {
			t.Errorf("want a failure with %q, got:\n%s", want, out)
		}
	}
}

func TestWarnings(t *testing.T) {
	for _, tt := range []struct {
		steps   string // from line 5
		verdict scenario.Verdict
		line    int
		want    string
	}{
		{"partition us-east-1/1 -> us-east-1/2", scenario.Passed, 5, "cuts both ways"},
		{"flap us-east-1/1 -> us-east-1/2 2", scenario.Passed, 5, "cuts both ways"},
	} {
		report, out := runText(t, "nodes 3\n"+withKey+tt.steps)
		if report.Verdict != tt.verdict {
			t.Errorf("want the verdict %s, got:\n%s", tt.verdict, out)
		}
		if strings.Count(out, "warning: ") != 1 || !strings.Contains(out, tt.want) {
			t.Errorf("want one warning with %q, got:\n%s", tt.want, out)
		}
		if tt.verdict == scenario.Passed && !strings.HasSuffix(out, ", with 1 warning\n") {
			t.Errorf("the last line does not count the warning:\n%s", out)
		}
		for _, step := range report.Steps {
			if step.Warning != "" && step.Line != tt.line {
				t.Errorf("line %d has the warning %q, want line %d", step.Line, step.Warning, tt.line)
			}
		}
	}
}

func TestImpossibleOutcomeFails(t *testing.T) {
	for pattern, impossible := range map[string]bool{
		"ok ok => …":                 true, // no comma
		"ok,ok PendingDeletion => …": true,
		"ok, ok, ok => …":            true,
		"ok, ok => …":                true, // ScheduleKeyDeletion adds a state
		"… => Enabled, Enabled":      true, // no roles
		"… => Enabled PRIMARY":       true, // one Region
		"… => PRIMARY Enabled, …":    true,
		"… => Enabld…, …":            true,
		"… => … rotations 0":         true,

		"… => … PRIMARY, … PRIMARY":                                          false,
		"… => missing, missing":                                              false,
		"…Exception, …Exception => …":                                        false,
		"… => …rotations…":                                                   false,
		"NotFoundException, ok Pending… => Updating REPLICA rotations 12, …": false,
	} {
		report, out := runText(t, withReplica+updateAndDelete+"expect no outcome "+pattern)
		if passed := report.Verdict == scenario.Passed; passed == impossible {
			t.Errorf("%s: passed = %t:\n%s", pattern, passed, out)
		}
	}
}

func TestNoWarning(t *testing.T) {
	report, out := runText(t, "nodes 3\n"+withKey+`
expect DeletionDate absent
expect Plaintext absent
expect KeyState != Pending…
save $multi = MultiRegion
in us-east-1 CreateKey
expect MultiRegion != $multi
expect Description = ""
partition us-east-1/1 us-east-1/2
partition us-east-1/1 -> eu-west-1`)
	if report.Verdict != scenario.Passed || strings.Contains(out, "warning") {
		t.Errorf("want a pass without a warning, got:\n%s", out)
	}
}

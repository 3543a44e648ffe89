package scenario_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

// TestParseErrors checks the message, line number and spelling suggestion of each syntax error.
func TestParseErrors(t *testing.T) {
	for text, want := range map[string]string{
		"title t\nparttion us-east-1 eu-west-1":                 `line 2: unknown word "parttion"; did you mean "partition"?`,
		"title t\nin us-east-1 CreatKey":                        `unknown operation "CreatKey"; did you mean "CreateKey"?`,
		"title t\nin us-east-1 CreateKey Multiregion=true":      `unknown field of CreateKey "Multiregion"; did you mean "MultiRegion"?`,
		"title t\nin us-eats-1 CreateKey":                       `unknown Region "us-eats-1"; did you mean "us-east-1"?`,
		"title t\nin us-east-1/2 CreateKey":                     `us-east-1 has 1 node(s), so node "2" is invalid`,
		"title t\nin us-east-1 CreateKey more":                  `unexpected word "more"`,
		withKey + "in us-east-1 DescribeKey KeyId=$key":         `unknown variable "$key"; valid values: $k`,
		withKey + "expect error NotFundException":               `did you mean "NotFoundException"?`,
		withKey + "expect KeyState Enabled":                     `usage: expect PATH = VALUE`,
		withKey + "check us-east-1 $k is Enable":                `unknown state "Enable"; did you mean "Enabled"?`,
		withKey + "check us-east-1 $k is Enabled PRIMRY":        `did you mean "PRIMARY"?`,
		withKey + "check us-east-1 $k":                          `invalid condition`,
		withKey + "wait eu-west-1 $k is Enabled":                `usage: wait until CONDITION`,
		withKey + "wait until converged within soon":            `invalid duration "soon"`,
		withKey + "clock advance -3d":                           `invalid duration "-3d"`,
		withKey + "drop us-east-1 eu-west-1 2":                  `invalid probability "2"`,
		withKey + "partition us-east-1":                         `usage: partition A B`,
		withKey + "kill us-east-1 for 2s":                       "kill with --for is available only in a chaos schedule",
		withKey + "isolate mars":                                `unknown Region "mars"`,
		withKey + "isolate":                                     `usage: isolate NODE|REGION`,
		withKey + "repeat 0\nend":                               `invalid count "0"`,
		withKey + "repeat 2\ncheck converged":                   `line 4: block "repeat 2" is missing its`,
		withKey + "end":                                         "`end` without an open",
		withKey + "title again":                                 `title must appear before the first step`,
		withKey + "check us-east-1 answers\nexpect unavailable": `expect must follow a request`,
		withKey + "save k = KeyMetadata.KeyId":                  `usage: save $name`,
		withKey + "in us-east-1 CreateKey Description=\"open":   `unbalanced quote or bracket`,
		withKey + "lose an answer":                              `expected "the next answer"`,
		withKey + "import $k in us-east-1":                      `usage: import $key in REGION material NAME`,
		withKey + "lag azure-like":                              `unknown lag profile "azure-like"; valid values: instant`,
		withKey + "lag speed 3s":                                `unknown class "speed"; valid values: all, appearance`,
		withKey + "lag status -3s":                              `invalid duration "-3s"`,
		withKey + "lag status 8d":                               `192h0m0s exceeds the maximum of 168h0m0s`,
		withKey + "lag status 3s us-east-1":                     `usage: lag set`,
		withKey + "lag status 3s us-east-1 => eu-west-1":        `usage: lag set`,
		withKey + "lag status 3s us-east-1 -> mars":             `unknown Region "mars"`,
		withKey + "sync stop":                                   `usage: sync pause [REGION]`,
		withKey + "sync pause us-east-1/1":                      `unknown Region "us-east-1/1"`,
		withKey + "fence eu-west-1 with force":                  `expected "by force" or "is refused"`,
		withKey + "force-promote k in eu-west-1":                `invalid variable "k"`,
		withKey + "force-promote $k":                            `usage: force-promote $key in REGION`,
		withKey + "check losing us-east-1 costs much of $k":     `unknown loss "much"`,
		withKey + "check losing us-east-1":                      `usage: losing REGION costs`,
		withKey + "check eu-west-1 is behind us-east-1 in $c":   `unknown variable "$c"`,
		withKey + "proxy xks.example.com":                       `usage: proxy HOST accepts $credential`,
		withKey + "proxy xks.example.com fails tired":           `unknown fault "tired"`,
		withKey + "proxy xks.example.com takes long":            `invalid duration "long"`,
		withKey + "meanwhile decrypt in us-east-1":              `usage: meanwhile decrypt`,
		"title t":                `contains no steps`,
		"in us-east-1 CreateKey": "missing `title` line, such as",
		"title t\nnodes 9\nin us-east-1 CreateKey":                     `invalid node count "9"`,
		"title t\nnot in heaven: no\nin us-east-1 CreateKey":           `usage: not in sim|inprocess|cluster`,
		"title t\n" + strings.Repeat("in us-east-1 CreateKey\n", 501):  `more than 500 steps`,
		strings.Repeat("#", 65<<10):                                    `limit of 64 KiB`,
		"title t\nin us-east-1 CreateKey " + strings.Repeat("x", 5000): `limit of 4 KiB`,
	} {
		_, err := scenario.Parse("story.txt", text)
		if err == nil || !errors.Is(err, scenario.ErrSyntax) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q\n got  %v\n want %s", text, err, want)
		}
	}
}

// TestFind checks that a misspelled scenario name produces a suggestion.
func TestFind(t *testing.T) {
	if _, err := scenario.Find("replica-stuck-in-creatin"); err == nil || !strings.Contains(err.Error(), "; did you mean replica-stuck-in-creating?") {
		t.Error(err)
	}
	if _, err := scenario.Find("broker-wiped"); err != nil {
		t.Error(err)
	}
}

// FuzzParse checks that Parse never panics, that its errors wrap ErrSyntax, and that an accepted
// scenario has a title and Regions.
func FuzzParse(f *testing.F) {
	all, err := scenario.Library()
	if err != nil {
		f.Fatal(err)
	}
	for _, s := range all {
		f.Add(s.Text)
	}
	f.Add("title t\nrepeat 2\nmeanwhile decrypt $c in us-east-1\nend\nend")
	f.Add("title t\nin us-east-1 CreateKey Tags=[{\"TagKey\":\"a\",\"TagValue\":\"$k\"}] as 111122223333 with eventual")
	f.Add("title t\nask in us-east-1 CreateKey Tags=TagKey=a TagKey=b Policy={\n}\nexpect error\nwait 1s\nask converged")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := scenario.Parse("fuzz.txt", text)
		switch {
		case err != nil && !errors.Is(err, scenario.ErrSyntax):
			t.Errorf("error %v does not wrap ErrSyntax", err)
		case err == nil && (s.Title == "" || s.Text != text || len(s.Regions) == 0):
			t.Errorf("accepted: %+v", s)
		}
		if err == nil {
			s.Needs()
		}
	})
}

// TestDurationOverflow uses a number of days whose nanosecond count wraps around to 25 minutes.
func TestDurationOverflow(t *testing.T) {
	if _, err := scenario.Parse("test", withKey+"clock advance 213504d"); !errors.Is(err, scenario.ErrSyntax) {
		t.Errorf("Parse returned %v, want a syntax error", err)
	}
}

func TestTaskNarration(t *testing.T) {
	for text, want := range map[string]string{
		"Heal it":   "Your turn: heal it.",
		"AWS first": "Your turn: AWS first.",
		"Überprüfe": "Your turn: überprüfe.",
		"":          "Your turn: .",
	} {
		s, err := scenario.Parse("test", "title t\nyou \""+text+"\" until converged\nheal\nend")
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Parts()[0].Text; got != want {
			t.Errorf("task %q is narrated as %q, want %q", text, got, want)
		}
	}
}

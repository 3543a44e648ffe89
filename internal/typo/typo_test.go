package typo

import (
	"strings"
	"testing"
)

func TestHint(t *testing.T) {
	known := []string{"us-east-1", "eu-west-1", "ap-southeast-2", "start", "status", "aws-like", "up", "--fencing"}
	for word, want := range map[string]string{
		"us-est-1":               "; did you mean us-east-1?",
		"EU-WEST-1":              "; did you mean eu-west-1?",
		"ap-south-east-2":        "; did you mean ap-southeast-2?",
		"ap-s":                   "; did you mean ap-southeast-2?",
		"stauts":                 "; did you mean status?",
		"aws":                    "; did you mean aws-like?",
		"stat":                   "; did you mean status?",
		"cut":                    "",
		"us":                     "",
		"--running":              "",
		"--fending":              "; did you mean --fencing?",
		"--sending":              "",
		"mars":                   "",
		"":                       "",
		strings.Repeat("x", 1e6): "",
	} {
		if got := Hint(word, known); got != want {
			t.Errorf("%.20q: %q, want %q", word, got, want)
		}
	}
}

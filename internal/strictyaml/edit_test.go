package strictyaml

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestScalarKeepsItsText(t *testing.T) {
	for scalar, want := range map[string]string{
		"000000000000": `"000000000000"`,
		"111122223333": `"111122223333"`,
		"0123":         `"0123"`,
		"0x10":         `"0x10"`,
		"1_000":        `"1_000"`,
		"+1":           `"+1"`,
		".inf":         `".inf"`,
		"True":         `"True"`,
		"2012-10-17":   `"2012-10-17"`,
		"!!str 7":      `"7"`,
		"1.10":         "1.10",
		"1e3":          "1e3",
		"false":        "false",

		"123456789012345678901234567890": "123456789012345678901234567890",
	} {
		if got, err := readJSON("a: " + scalar); err != nil || got != `{"a":`+want+"}" {
			t.Errorf("%s becomes %s, %v; want %s", scalar, got, err, want)
		}
	}
}

func TestEditKeepsOtherValues(t *testing.T) {
	const file = "# note\n{a: [{b: , c: 007}], d: &d {e: }, f: *d}"
	edited, err := Edit([]byte(file), func(root *yaml.Node) error { return EnsureField(root, "g").Encode("new") })
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"a":[{"b":null,"c":"007"}],"d":{"e":null},"f":{"e":null},"g":"new"}`
	if got, err := readJSON(string(edited)); err != nil || got != want {
		t.Errorf("the edited file has %s, %v; want %s", got, err, want)
	}
	if !strings.Contains(string(edited), "# note") {
		t.Errorf("the edited file lacks the comment:\n%s", edited)
	}
}

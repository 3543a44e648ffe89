package strictyaml

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestAliasBudget(t *testing.T) {
	var nested strings.Builder
	nested.WriteString("a0: &a0 [x, x]\n")
	for i := range 100 { // 2^100 nodes, which would overflow a counter
		fmt.Fprintf(&nested, "a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for name, test := range map[string]struct{ file, want string }{
		"nested":      {nested.String(), "line 18: aliases expand to more than 10"},
		"wide":        {"a: &a [" + strings.Repeat("x,", 2000) + "]\nb: [" + strings.Repeat("*a,", 2000) + "]", "line 2: aliases expand"},
		"long scalar": {"a: &a " + strings.Repeat("x", 64<<10) + "\nb: [" + strings.Repeat("*a,", 1000) + "]", "line 2: aliases expand"},
		"tag prefix":  {"# c\n%TAG !a! long\n---\na: !a!b c", "line 2: %TAG directives are not supported"},
		"circular":    {"a: 1\nb: &b {c: [*b]}", "line 2: the alias is inside the value that it refers to"},
	} {
		if _, err := new(Reader).Open([]byte(test.file), 1<<20); err == nil || !strings.HasPrefix(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", name, err, test.want)
		}
	}
}

func TestManyKeysShareAPolicy(t *testing.T) {
	const keys = 100_000
	statement := "{Sid: s, Effect: Allow, Principal: {AWS: a}, Action: [a, b, c, d, e], Resource: r},"
	file := "- {keyId: k, policy: &p {Statement: [" + strings.Repeat(statement, 10) + "]}}\n" +
		strings.Repeat("- {keyId: 1234abcd-12ab-34cd-56ef-1234567890ab, policy: *p}\n", keys-1)
	r := new(Reader)
	root, err := r.Open([]byte(file), len(file))
	if err != nil {
		t.Fatal(err)
	}
	var policy string
	read := r.JSON("the policy", &policy)
	last := Resolve(root.Content[keys-1].Content[3])
	if allocs := testing.AllocsPerRun(1, func() { read(last) }); allocs > 0 || !strings.HasPrefix(policy, `{"Statement":`) {
		t.Errorf("reading the policy again took %v allocations and returned %q", allocs, policy)
	}
}

func TestReaderStopsAtTooManyProblems(t *testing.T) {
	r := new(Reader)
	root, err := r.Open([]byte("["+strings.Repeat("x,", 5*maxCollected)+"]"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	visited := 0
	r.List(root, "the file", len(root.Content), func(n *yaml.Node) { visited++; r.Fail(n, "wrong") })
	if err := r.Err(); visited != maxCollected || !strings.HasSuffix(err.Error(), "checking stopped at the limit of 1000 problems") {
		t.Errorf("visited %d items: %v", visited, err)
	}
}

func readJSON(file string) (text string, err error) {
	r := new(Reader)
	root, err := r.Open([]byte(file), 1<<20)
	if err != nil {
		return "", err
	}
	r.JSON("the policy", &text)(root)
	return text, r.Err()
}

func TestJSONAgreesWithTheYAMLLibrary(t *testing.T) {
	for _, file := range []string{
		`{z: 1, a: [true, null, 1.5, -3, "7", <&>], e: {}, l: []}`,
		"a: &a {x: 1, y: 2}\nb: &b {y: 3, z: 4}\nc: {x: 0, <<: [*a, *b]}\nd: {<<: *b, z: 5}\ne: {'<<': 1}",
	} {
		var v map[string]any
		if err := yaml.Unmarshal([]byte(file), &v); err != nil {
			t.Fatal(err)
		}
		want, _ := json.Marshal(v)
		if got, err := readJSON(file); err != nil || got != string(want) {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}

func TestJSON(t *testing.T) {
	var wide strings.Builder
	for i := range 50_000 {
		fmt.Fprintf(&wide, "k%d: 1\n", i)
	}
	for _, test := range []struct{ file, want string }{
		{"Version: 2012-10-17", `{"Version":"2012-10-17"}`},
		{"|\n  {\n  \u00a0\"a\":\u00a0\"\\\"\u00a0\"}", "{\n \"a\": \"\\\"\u00a0\"}"},
		{"a: 1\nb: 2\na: 3", `duplicate key "a" in line 3`},
		{"<<: 1", "needs a mapping"},
		{"[a]: 1", "the key in line 1 is not a string"},
		{wide.String(), "larger than the limit of 256 KiB"},
		{"a: " + strings.Repeat("[", 70) + strings.Repeat("]", 70), "deeper than the limit of 64 levels"},
	} {
		got, err := readJSON(test.file)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%.40q: got %.200q, want %q", test.file, got, test.want)
		}
	}
}

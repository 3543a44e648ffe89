package policy_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

func TestLayout(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"the default policy stays", policy.Default("aws", "111122223333"), policy.Default("aws", "111122223333")},
		{"characters beyond Latin-1 stay escaped", `"é\u0141\ud83d\ude80"`, `"é\u0141\ud83d\ude80"`},
		{"members keep their order", `{"b":1.50,"a":["x",true,null]}`, "{\n  \"b\" : \"1.50\",\n  \"a\" : [ \"x\", \"true\", null ]\n}"},
		{"structures in lists", `{"a":[{"b":{}},{"c":[]}]}`, "{\n  \"a\" : [ {\n    \"b\" : { }\n  }, {\n    \"c\" : [ ]\n  } ]\n}"},
		{"a list of one principal", `{"Principal":{"AWS":["a"],"Service":["b","c"]},"Action":["d"]}`, "{\n  \"Principal\" : {\n    \"AWS\" : \"a\",\n    \"Service\" : [ \"b\", \"c\" ]\n  },\n  \"Action\" : [ \"d\" ]\n}"},
		{"text is not escaped", `{"a":"<\u0041&é\"\n"}`, "{\n  \"a\" : \"<A&é\\\"\\n\"\n}"},
		{"a missing version is added", `{"Statement":[]}`, "{\n  \"Version\" : \"2008-10-17\",\n  \"Statement\" : [ ]\n}"},
		{"no JSON", `{"a"`, `{"a"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := policy.Layout(tt.text, nil)
			if got != tt.want {
				t.Errorf("got\n%s\nwant\n%s", got, tt.want)
			}
			if again := policy.Layout(got, nil); again != got {
				t.Errorf("laid out again it is\n%s", again)
			}
		})
	}
}

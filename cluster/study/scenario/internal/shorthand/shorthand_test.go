package shorthand

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

type tree []tree

var (
	list        = reflect.TypeFor[[]string]()
	pairs       = reflect.TypeFor[map[string]string]()
	tags        = reflect.TypeFor[[]kmsapi.Tag]()
	constraints = reflect.TypeFor[*kmsapi.GrantConstraints]()
	recursive   = reflect.TypeFor[tree]()
)

type testCase struct {
	t          reflect.Type
	text, want string
}

var valid = []testCase{
	{list, `a`, `["a"]`},
	{list, `a,1,true`, `["a","1","true"]`},
	{list, `[ a b , "c,\"d" , 'e]', $x ]`, `["a b","c,\"d","e]","$x"]`},
	{list, `[ ]`, `[]`},
	{pairs, `a=b=c,"d=e"=,f=text:g`, `{"a":"b=c","d=e":"","f":"text:g"}`},
	{tags, `TagKey=a,TagValue=b`, `[{"TagKey":"a","TagValue":"b"}]`},
	{tags, `[{TagKey=a}, $tag]`, `[{"TagKey":"a"},"$tag"]`},
	{constraints, `EncryptionContextSubset={a=$k},SourceArn=x`, `{"EncryptionContextSubset":{"a":"$k"},"SourceArn":"x"}`},
	{constraints, `{EncryptionContextEquals=$context}`, `{"EncryptionContextEquals":"$context"}`},
	{constraints, `{EncryptionContextEquals={"a": "b"}}`, `{"EncryptionContextEquals":{"a":"b"}}`},
	{reflect.TypeFor[*kmsapi.RecipientInfo](), `AttestationDocument=text:a`, `{"AttestationDocument":"YQ=="}`},
	{list, "[\na b\n,c,\nd=e\n]", `["a b","c","d=e"]`},
	{list, `[a # b, #c]`, `["a # b","#c"]`},
	{pairs, "{a=order #5\n}", `{"a":"order #5"}`},
	{pairs, "{a=#fff\n,b=slack #ops,\nc=d # e}", `{"a":"#fff","b":"slack #ops","c":"d # e"}`},
	{pairs, "{a=\nb,c=\n'd=e',f=\n}", `{"a":"b","c":"d=e","f":""}`},
	{pairs, `{a=b\c,d='e\',f=C:\}`, `{"a":"b\\c","d":"e\\","f":"C:\\"}`},
	{tags, "[{TagKey=a # b}\n]", `[{"TagKey":"a # b"}]`},
	{constraints, "{EncryptionContextSubset=\na=b,c=d}", `{"EncryptionContextSubset":{"a":"b","c":"d"}}`},
	{constraints, `EncryptionContextSubset={SourceArn=x}`, `{"EncryptionContextSubset":{"SourceArn":"x"}}`},
	{constraints, `EncryptionContextSubset='SourceArn'=x,a=b`, `{"EncryptionContextSubset":{"SourceArn":"x","a":"b"}}`},
	{list, "['a\nb']", `["a b"]`},
	{pairs, "{color = #fff\n}", `{"color":"#fff"}`},
	{pairs, "{path=C:\\dir\\\n}", `{"path":"C:\\dir\\"}`},
	{reflect.TypeFor[map[string]map[string]string](), `a=b=c`, `{"a":{"b":"c"}}`},
	{recursive, `[[[[[[[[[]]]]]]]]]`, `[[[[[[[[[]]]]]]]]]`},
}

func TestParse(t *testing.T) {
	for _, c := range valid {
		v, err := Parse(c.text, c.t)
		got, _ := json.Marshal(v)
		if err != nil || string(got) != c.want {
			t.Errorf("Parse(%s) = %s, %v; want %s", c.text, got, err, c.want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for _, c := range []testCase{
		{list, ``, `expected an entry at the end`},
		{list, `a,,b`, `expected an entry before ",b"`},
		{list, `[a,]`, `expected an entry before "]"`},
		{list, `[a}`, `expected "]" before "}"`},
		{list, `[a]b`, `expected the end of the value`},
		{list, `'a`, `not closed`},
		{list, `["\q"]`, `invalid string`},
		{pairs, `{a:b}`, `expected "="`},
		{pairs, `{a=b,}`, `expected an entry before "}"`},
		{tags, `TagKey=a,TagKey=b`, `"TagKey" appears twice`},
		{tags, `Tagkey=a`, `did you mean "TagKey"?`},
		{list, "[\nteam\nenv\n]", `expected a comma at the end of the line, after "team"`},
		{pairs, "{a=b\nc=d}", `expected a comma at the end of the line, after "b"`},
		{pairs, "{a=\nc=d}", `expected a comma at the end of the line, after "a="`},
		{list, "[a # first\nb]", `a comment needs`},
		{list, "[a #last\n]", `a comment needs`},
		{list, "[a #\n]", `a comment needs`},
		{list, "[a #1 of 2\n]", `a comment needs`},
		{list, "[a # or b, c\n]", `a comment needs`},
		{list, "[a, # b,\nc]", `a comment needs`},
		{list, "['a' # last\n]", `a comment needs`},
		{pairs, "{a= # empty\n}", `a comment needs`},
		{tags, "[ # first\n{TagKey=a}]", `a comment needs`},
		{pairs, `a=b\,c=d`, `a backslash`},
		{pairs, `a\=b=c`, `a backslash`},
		{list, "[a \\\n]", `a backslash`},
		{constraints, `EncryptionContextSubset=a=b,SourceArn=x`, `SourceArn would become an entry`},
		{recursive, strings.Repeat("[", 1<<20), `nested more than 8 levels`},
	} {
		if _, err := Parse(c.text, c.t); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Parse(%.20s) returned the error %v, want %s", c.text, err, c.want)
		}
	}
}

// FuzzParse checks that an accepted value without variables has the field's type, and no string that spans lines.
func FuzzParse(f *testing.F) {
	for _, c := range valid {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, fieldType := range []reflect.Type{list, pairs, tags, constraints, recursive} {
			v, err := Parse(text, fieldType)
			if err != nil || strings.Contains(text, "$") {
				continue
			}
			encoded, _ := json.Marshal(v)
			if err := json.Unmarshal(encoded, reflect.New(fieldType).Interface()); err != nil {
				t.Errorf("%q became %s, which is not a %v: %v", text, encoded, fieldType, err)
			}
			if !strings.Contains(text, `\`) && strings.Contains(string(encoded), `\n`) {
				t.Errorf("%q became %s, which has a line break", text, encoded)
			}
		}
	})
}

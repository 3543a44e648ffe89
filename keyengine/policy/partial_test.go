package policy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

func TestEvaluatePartial(t *testing.T) {
	const (
		always   = `{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}`
		ifVPC    = `{"Effect":"%s","Principal":"*","Action":"*","Resource":"*","Condition":{"Null":{"aws:SourceVpc":"false"}%s}}`
		never    = `,"StringEquals":{"aws:RequestedRegion":"nowhere"}`
		variable = `{"Effect":"Deny","Principal":"*","Action":"*","Resource":"arn:aws:kms:*:*:key/${aws:SourceVpc}"}`
	)
	for _, c := range []struct {
		statements []string
		allowed    bool
		missing    []string
	}{
		{[]string{fmt.Sprintf(ifVPC, "Allow", "")}, true, []string{"aws:SourceVpc"}},
		{[]string{fmt.Sprintf(ifVPC, "Allow", ""), always}, true, nil},
		{[]string{fmt.Sprintf(ifVPC, "Allow", never)}, false, nil},
		{[]string{fmt.Sprintf(ifVPC, "Deny", "")}, false, nil},
		{[]string{fmt.Sprintf(ifVPC, "Deny", ""), always}, true, []string{"aws:SourceVpc"}},
		{[]string{fmt.Sprintf(ifVPC, "Deny", never), always}, true, nil},
		{[]string{variable, always}, true, []string{"aws:sourcevpc"}},
	} {
		doc, err := policy.Parse(`{"Version":"2012-10-17","Statement":[` + strings.Join(c.statements, ",") + `]}`)
		if err != nil {
			t.Fatal(err)
		}
		r := &policy.Request{
			Principal: &policy.Principal{Kind: policy.User, Account: "1"}, Action: "kms:Decrypt",
			Resource: policy.Resource{ARN: "arn:aws:kms:us-east-1:1:key/k", Account: "1"},
		}
		d, missing := policy.EvaluatePartial(r, &policy.Policies{Resource: doc}, func(key string) bool { return key == "aws:sourcevpc" })
		if d.Allowed != c.allowed || !slices.Equal(missing, c.missing) {
			t.Errorf("%s: allowed is %t, and %q is missing", c.statements, d.Allowed, missing)
		}
	}
}

func TestClassifier(t *testing.T) {
	doc, err := policy.ParseIdentity(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*",
		"Resource":"arn:aws:kms:*:*:key/${x:InResource}","Condition":{
		"StringEquals":{"x:Equal":["a","b"],"x:Compared":"${x:Variable}"},
		"StringLike":{"x:Like":["a*","*z"]},"NumericLessThan":{"x:Number":"5"},"Null":{"x:Present":"false"}}}}`)
	if err != nil {
		t.Fatal(err)
	}
	c := policy.Classifier{}
	c.Add(doc.Conditions()...)
	for key, want := range map[string]int{ // the number of classes among the values below
		"x:equal": 3, "X:LIKE": 4, "x:number": 2, "x:present": 1,
		"x:compared": 8, "x:variable": 8, "x:inresource": 8, "x:untested": 0,
	} {
		classes := map[string]bool{}
		for value := range strings.FieldsSeq("a b ab az z 1 2 9") {
			if class, tested := c.Class(key, value); tested {
				classes[class] = true
			}
		}
		if len(classes) != want {
			t.Errorf("%s: got %d classes, want %d", key, len(classes), want)
		}
	}
}

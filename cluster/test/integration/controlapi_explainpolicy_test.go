package integration_test

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestExplainRejectedKeyPolicy(t *testing.T) {
	const valid = `{"Statement": [` + allowRoot + `]}`
	withExplainer(t, func(ex explainer) {
		for _, c := range []struct{ old, replacement, code, problem string }{
			{":root", ":user/nobody", kmsapi.MalformedPolicyDocumentException, `line 1: \S+nobody: the identity file`},
			{rootARN, "arn:aws:s3:::bucket", kmsapi.InvalidArnException, "line 1: statement 1: Invalid principal"},
			{" ", strings.Repeat(" ", 40_000), kmsapi.LimitExceededException, ".*exceeds the limit"},
			{`"Allow"`, "“Allow”", kmsapi.ValidationException, ".*line 1"},
		} {
			for operation, in := range map[string]object{
				"CreateKey":    {},
				"PutKeyPolicy": {"KeyId": ex.key},
				"ReplicateKey": {"KeyId": ex.key, "ReplicaRegion": west},
			} {
				in["Policy"] = strings.Replace(valid, c.old, c.replacement, 1)
				ex.kms(c.code, root, east, operation, in)
				ex.wantExplained("", "^"+operation+" "+c.code+".*problem: "+c.problem)
			}
		}
	})
}

func TestExplainRejectedSessionPolicy(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		ex.deny(ann, "Encrypt", ex.encryption())
		in := &sts.AssumeRoleInput{RoleArn: new(partnerARN), RoleSessionName: new("ann"), Policy: new(`{"Typo": 1}`)}
		if _, err := ex.sts().AssumeRole(ex.t.Context(), in); err == nil {
			ex.t.Fatal("AssumeRole accepted the policy, want an error")
		}
		ex.wantExplained("", `^AssumeRole MalformedPolicyDocument .*line 1: unknown element "Typo"`)
	})
}

func TestExplainEmptyConditions(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const condition = `{"ArnNotLike": {"aws:SourceArn": []}}`
		text := `{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*", "Condition": ` + condition + `}}`
		ex.kms("", ex.session(sts.AssumeRoleInput{Policy: &text}), east, "Encrypt", ex.encryption())

		ex.putPolicy(allowRoot, denyAll("kms:Encrypt", condition))
		ex.deny(root, "Encrypt", ex.encryption())
		ex.wantExplained("", `explicit-deny.*ArnNotLike aws:SourceArn \[\]: it is absent`)
	})
}

package history

import (
	"encoding/json"
	"testing"
)

func TestPermissions(t *testing.T) {
	const (
		plain      = `"Effect":"Allow","Principal":{"AWS":["1","2"]},"Action":"kms:Get*","Resource":["*"]`
		named      = `{"allow":[{"principals":["1","2"],"actions":["kms:Get*"]`
		everything = `{"deny":[{"principals":["*"],"actions":["*"],"conditional":true}]}`
	)
	for statement, want := range map[string]string{
		plain: named + `}]}`,
		plain + `,"Condition":{"StringEquals":{"kms:EncryptionContext:a":"secret"}}`: named + `,"conditional":true}]}`,

		`"Effect":"Deny","NotPrincipal":{"AWS":"1"},"NotAction":"kms:Get*","Resource":"*"`: everything,
		`"Effect":"Deny","Principal":"*","Action":"*","Resource":"arn:aws:kms:*"`:          everything,
		`"Effect":"Deny","Principal":"*","Action":"kms:[a]","Resource":"*"`:                everything,
		`"Effect":"Permit","Principal":"*","Action":"*","Resource":"*"`:                    `null`,
	} {
		request := digest("key").request(fields{"Policy": `{"Statement":{` + statement + `}}`})
		if got, _ := json.Marshal(request.Permissions); string(got) != want {
			t.Errorf("%s: got %s, want %s", statement, got, want)
		}
	}
}

func TestPolicyWithUniqueIDIsUnknown(t *testing.T) {
	for principal, unknown := range map[string]bool{
		"AROAEXAMPLEOFADELETED":                         true,
		"AROAEXAMPLEOFADELETED:session":                 true,
		"arn:aws:sts::111122223333:assumed-role/app/s1": false,
	} {
		got := digest("key").ofPolicy(`{"Statement":{"Principal":{"AWS":"` + principal + `"}}}`)
		if (got == UnknownPolicy) != unknown {
			t.Errorf("%s: recorded as %q", principal, got)
		}
	}
}

package keyengine_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A control character takes six bytes in JSON, so one page of these grants would have over 4 MiB.
func TestPageOfLargeGrantsEndsEarly(t *testing.T) {
	const grants, maxPageBytes = 100, 2 << 20
	w := newRoleFixture(t)
	root := "arn:aws:iam::" + account + ":root"
	context := map[string]string{}
	for i := range 8 {
		context[fmt.Sprint(i)+strings.Repeat("\x01", 600)] = strings.Repeat("\x01", 384)
	}
	subset, _ := json.Marshal(context)
	for range grants {
		w.as(w.admin, "CreateGrant", fmt.Sprintf(`{"KeyId":"$k1","Operations":["Decrypt"],"GranteePrincipal":%q,`+
			`"RetiringPrincipal":%[1]q,"Constraints":{"EncryptionContextSubset":%s}}`, root, subset))
	}

	for op, filter := range map[string]string{
		"ListGrants":          `"KeyId":"$k1"`,
		"ListRetirableGrants": fmt.Sprintf(`"RetiringPrincipal":%q`, root),
	} {
		listed := map[string]bool{}
		for marker := ""; ; {
			page := w.as(w.admin, op, `{"Limit":100,`+filter+marker+`}`).(*kmsapi.ListGrantsResponse)
			if text, _ := json.Marshal(page); len(text) > maxPageBytes {
				t.Errorf("%s: a page has %d bytes, want at most %d", op, len(text), maxPageBytes)
			}
			for _, g := range page.Grants {
				listed[*g.GrantId] = true
			}
			if !*page.Truncated {
				break
			}
			marker = fmt.Sprintf(`,"Marker":%q`, *page.NextMarker)
		}
		if len(listed) != grants {
			t.Errorf("%s lists %d grants, want %d", op, len(listed), grants)
		}
	}
}

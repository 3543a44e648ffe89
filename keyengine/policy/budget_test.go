package policy_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// TestWorkBudgetCoversLargeRequests multiplies a large policy by a large request in each way that
// conditions allow. The budget must stop the evaluation, and only then.
func TestWorkBudgetCoversLargeRequests(t *testing.T) {
	list := func(n int, format string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = strings.ReplaceAll(format, "#", fmt.Sprint(1000+i))
		}
		return strings.Join(items, ",")
	}
	// Each statement denies nothing, so that all of them are evaluated.
	statements := func(n int, condition string) string {
		return list(n, `{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*","Condition":{`+condition+`}}`)
	}
	manyPairs := func(size int) policy.Request {
		r := policy.Request{EncryptionContext: map[string]string{}}
		for i := range size / 12 {
			r.EncryptionContext[fmt.Sprint("k", i)] = ""
		}
		return r
	}
	longValue := func(size int) policy.Request {
		return policy.Request{EncryptionContext: map[string]string{"a": strings.Repeat("A", size)}}
	}
	longName := func(size int) policy.Request {
		return policy.Request{EncryptionContext: map[string]string{strings.Repeat("A", size): ""}}
	}
	manyTags := func(size int) policy.Request {
		return policy.Request{Context: policy.Values{"aws:tagkeys": make([]string, size/30)}}
	}
	for _, tt := range []struct {
		name, statements string
		request          func(size int) policy.Request
	}{
		{"values by operands", statements(1, `"ForAnyValue:StringEquals":{"kms:EncryptionContextKeys":[`+list(4000, `"#"`)+`]}`), manyPairs},
		{"values by conditions", statements(200, `"Null":{"kms:EncryptionContextKeys":"true"}`), manyPairs},
		{"long name by conditions", statements(200, `"Null":{"kms:EncryptionContext:#":"false"}`), longName},
		{"long value by dates", statements(1, `"DateEquals":{"kms:EncryptionContext:a":[`+list(1000, `"#"`)+`]}`), longValue},
		{"long value by binaries", statements(1, `"BinaryEquals":{"kms:EncryptionContext:a":[`+list(1000, `"#"`)+`]}`), longValue},
		{"long value by variables", statements(1, `"StringEquals":{"aws:PrincipalType":"`+list(150, `${kms:EncryptionContext:a}`)+`"}`), longValue},
		{"tags by conditions", statements(200, `"Null":{"aws:RequestTag/#":"false"}`), manyTags},
	} {
		t.Run(tt.name, func(t *testing.T) {
			key := must(t)(policy.Parse(`{"Version":"2012-10-17","Statement":[` + tt.statements + `]}`))
			for size, want := range map[int]policy.Reason{1 << 10: policy.NoResource, 1 << 20: policy.TooManySteps} {
				r := tt.request(size)
				r.Principal, r.Action = &policy.Principal{Kind: policy.Root}, "kms:Decrypt"
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				d := policy.Explain(&r, &policy.Policies{Resource: key})
				runtime.ReadMemStats(&after)
				if allocated := after.TotalAlloc - before.TotalAlloc; d.Reason != want || allocated > 48<<20 {
					t.Errorf("request of %d bytes: %v after allocating %d MiB, want %v", size, d.Reason, allocated>>20, want)
				}
			}
		})
	}
}

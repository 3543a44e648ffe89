package console

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
)

func TestRequestFilters(t *testing.T) {
	w, err := live.InProcess(t.Context(), live.Options{Regions: []string{"us-east-1"}, Console: New})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	inspect := func(method, route, body string, out any) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, w.Address()+inspectPath+"/api/"+route, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Close = true
		r.Header.Set(CSRFHeader, "1")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if err := json.NewDecoder(resp.Body).Decode(out); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: response = %s, %v; want 200 with JSON", method, route, resp.Status, err)
		}
	}
	inspect("POST", "rules", `{"effect": "throttle", "operation": "ListAliases"}`, new(any))
	inspect("POST", "rules", `{"effect": "latency", "operation": "GenerateRandom", "latency": "1ms"}`, new(any))

	client := kms.New(kms.Options{
		Region: "us-east-1", BaseEndpoint: new(w.Address()), RetryMaxAttempts: 1,
		Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
	// The lists below show how each request ended.
	_, _ = client.ListKeys(t.Context(), nil)
	_, _ = client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: new("alias/missing")})
	_, _ = client.ListAliases(t.Context(), nil)
	_, _ = client.GenerateRandom(t.Context(), &kms.GenerateRandomInput{NumberOfBytes: new(int32(1))})

	for query, want := range map[string][]string{
		"":                   {"GenerateRandom", "ListAliases", "DescribeKey", "ListKeys"},
		"result=failed":      {"ListAliases", "DescribeKey"},
		"result=injected":    {"GenerateRandom", "ListAliases"},
		"operation=ListKeys": {"ListKeys"},
	} {
		var list struct{ Rows []rules.Call }
		inspect("GET", "requests?"+query, "", &list)
		var got []string
		for _, call := range list.Rows {
			got = append(got, call.Operation)
			if want := map[string]string{"ListAliases": "r1", "GenerateRandom": "r2"}[call.Operation]; call.Rule != want {
				t.Errorf("%s names the rule %q, want %q", call.Operation, call.Rule, want)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("requests?%s lists %v, want %v", query, got, want)
		}
	}
}

package stack

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const (
	noResources = `{"ResourceTagMappingList":[],"PaginationToken":null}`
	bucketARN   = "arn:aws:s3:::orders"
	oneBucket   = `"ResourceTagMappingList":[{"ResourceARN":"` + bucketARN + `","Tags":[{"Key":"a","Value":"b"}]}]`
)

// tagList converts KEY=VALUE pairs to the Tags of a KMS request.
func tagList(pairs ...string) (tags []object) {
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		tags = append(tags, object{"TagKey": key, "TagValue": value})
	}
	return tags
}

func (s *scripted) taggedKey(region string, pairs ...string) string {
	s.t.Helper()
	in := object{"MultiRegion": true, "Tags": tagList(pairs...)}
	return keyMetadata(s.manage(region, "CreateKey", in)).text("Arn")
}

// resources sends GetResources, and returns the ARNs and the token of its response.
func (s *scripted) resources(request string) (names []string, token string) {
	s.t.Helper()
	w := s.send("tagging GetResources " + request)
	if w.Code != http.StatusOK {
		s.t.Fatalf("GetResources %s failed: %s", request, w.Body)
	}
	out := decodeObject(w.Body.Bytes())
	for _, resource := range out.objects("ResourceTagMappingList") {
		names = append(names, resource.text("ResourceARN"))
	}
	return names, out.text("PaginationToken")
}

func TestGetResourcesFiltersKeys(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": noResources})
	s.withRealKMS(func(t *testing.T) {
		s.taggedKey("us-east-1") // without tags
		locked := s.taggedKey("us-east-1", "team=red", "stage=")
		s.allowOnly(locked, "kms:PutKeyPolicy")
		primary := s.taggedKey("eu-west-1", "team=red")
		s.manage("eu-west-1", "ReplicateKey",
			object{"KeyId": primary, "ReplicaRegion": "us-east-1", "Tags": tagList("team=blue")})
		replica := strings.Replace(primary, "eu-west-1", "us-east-1", 1)

		for _, tt := range []struct {
			request string
			want    []string
		}{
			{`{}`, []string{locked, replica}},
			{`{"ResourceTypeFilters":["s3","kms"]}`, []string{locked, replica}},
			{`{"ResourceTypeFilters":["s3","kms:alias"]}`, nil},
			{`{"ResourceTypeFilters":["kms:key"],"TagFilters":[{"Key":"team","Values":["red"]}]}`, []string{locked}},
			{`{"TagFilters":[{"Key":"team","Values":["green","blue"]}]}`, []string{replica}},
			{`{"TagFilters":[{"Key":"team"},{"Key":"stage","Values":[]}]}`, []string{locked}},
			{`{"TagFilters":[{"Key":"Team"}]}`, nil},
			{fmt.Sprintf(`{"ResourceARNList":[%q,%q,%q]}`, primary, locked, missingKey), []string{locked}},
			{`{"IncludeComplianceDetails":true,"ExcludeCompliantResources":true}`, nil},
		} {
			got, _ := s.resources(tt.request)
			slices.Sort(tt.want)
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("%s (-want +got):\n%s", tt.request, diff)
			}
		}
	})
}

func TestGetResourcesPages(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": `{"PaginationToken":"more",` + oneBucket + `}`})
	s.withRealKMS(func(t *testing.T) {
		var keys []string
		for range 3 {
			keys = append(keys, s.taggedKey("us-east-1", "a=1", "b=2"))
		}
		slices.Sort(keys)
		if got, _ := s.resources(`{}`); !slices.Equal(got, []string{bucketARN}) {
			t.Errorf("a page before the backend's last has %q, want only its bucket", got)
		}

		s.replies["GetResources"] = `{` + oneBucket + `}`
		for limit, want := range map[string][][]string{
			`"ResourcesPerPage":1`: {{bucketARN}, keys[:1], keys[1:2], keys[2:]},
			`"ResourcesPerPage":2`: {{bucketARN, keys[0]}, keys[1:]},
			`"TagsPerPage":5`:      {{bucketARN, keys[0], keys[1]}, keys[2:]},
		} {
			var got [][]string
			for token := "more"; token != "" && len(got) <= len(want); {
				var page []string
				page, token = s.resources(fmt.Sprintf(`{%s,"PaginationToken":%q}`, limit, token))
				got = append(got, page)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("pages with %s (-want +got):\n%s", limit, diff)
			}
		}
	})
}

func TestGetResourcesSendsNoRequestPerKey(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": noResources})
	s.withRealKMS(func(t *testing.T) {
		const keys = 20
		for range keys {
			s.taggedKey("us-east-1", "a=b")
		}

		var requests atomic.Int32
		trace := &httptrace.ClientTrace{GetConn: func(string) { requests.Add(1) }}
		r := sign(httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{}`)), taggingService)
		r.Header.Set("X-Amz-Target", "Service.GetResources")
		w := httptest.NewRecorder()
		s.proxy.ServeHTTP(w, r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))

		if got := len(decodeObject(w.Body.Bytes()).objects("ResourceTagMappingList")); got != keys {
			t.Errorf("listed %d keys, want %d: %s", got, keys, w.Body)
		}
		if got := requests.Load(); got >= keys {
			t.Errorf("listing %d keys took %d requests, want fewer than one per key", keys, got)
		}
	})
}

func TestTaggingErrors(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": noResources})
	s.withRealKMS(func(t *testing.T) {
		wantError := func(request, want string) {
			t.Helper()
			w := s.send("tagging " + request)
			if got := w.Header().Get("X-Amzn-Errortype"); got != want {
				t.Errorf("%s returned %s, want the error %q", request, w.Body, want)
			}
		}
		wantError(`GetResources {"PaginationToken":"meridian-x"}`, "InvalidParameterException")
		wantError(`GetResources {"TagFilters":7}`, "InvalidParameterException")

		s.proxy.cluster.(*fixture).Stop("us-east-1/1")
		wantError(`GetResources {}`, "InternalServiceException")
		wantError(`GetResources {"ResourceTypeFilters":["s3"]}`, "")
	})
}

func TestGetResourcesWaitsForLeader(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": noResources})
	s.withRealKMS(func(t *testing.T) {
		key := s.taggedKey("us-east-1", "a=b")
		nodes := s.proxy.cluster.(*fixture)
		nodes.Stop("us-east-1/1")
		started := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			nodes.Start("us-east-1/1")
			close(started)
		})
		w := s.send("tagging GetResources {}")
		<-started
		if !strings.Contains(w.Body.String(), key) {
			t.Errorf("got %s, want the key %s", w.Body, key)
		}
	})
}

func TestGetResourcesReadsBeyondOneBatch(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": noResources})
	s.withRealKMS(func(t *testing.T) {
		var keys []string
		for range maxResourcesPerPage + 3 {
			keys = append(keys, s.taggedKey("us-east-1", "a=b"))
		}
		slices.Sort(keys)
		rare := keys[maxResourcesPerPage-1:] // the last two keys of the first batch, and the rest
		for _, key := range rare {
			s.manage("us-east-1", "TagResource", object{"KeyId": key, "Tags": tagList("rare=")})
		}

		for _, tt := range []struct {
			request object
			want    []string
		}{
			{object{"TagFilters": []tagFilter{{Key: "rare"}}}, rare},
			{object{"ResourceARNList": slices.Concat(keys[2:], keys[:1], keys[:1])}, slices.Concat(keys[:1], keys[2:])},
		} {
			got, _ := s.resources(string(tt.request.encode()))
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("%.80s (-want +got):\n%s", tt.request.encode(), diff)
			}
		}
	})
}

func TestTaggingReportsKeysAsFailures(t *testing.T) {
	const reply = `{"FailedResourcesMap":{"` + missingKey + `":{"ErrorCode":"Backend"}}}`
	s := newScripted(t, map[string]string{"TagResources": reply, "UntagResources": reply})
	s.withRealKMS(func(t *testing.T) {
		east, west := s.taggedKey("us-east-1"), s.taggedKey("eu-west-1")
		expect := func(operation string, resources []string, forwarded string, want map[string]string) {
			t.Helper()
			s.body = ""
			w := s.send(fmt.Sprintf("tagging %s %s", operation, object{"ResourceARNList": resources, "Tags": 7}.encode()))
			if s.body != forwarded {
				t.Errorf("%s reached the backend as %q, want %q", operation, s.body, forwarded)
			}
			var out struct {
				FailedResourcesMap map[string]struct{ ErrorCode, ErrorMessage string }
			}
			if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(out.FailedResourcesMap))); diff != "" {
				t.Errorf("the failures of %s (-want +got):\n%s", operation, diff)
			}
			for name, failure := range out.FailedResourcesMap {
				if !strings.Contains(failure.ErrorCode+failure.ErrorMessage, want[name]) {
					t.Errorf("%s of %s failed with %+v, want %q", operation, name, failure, want[name])
				}
			}
		}
		expect("TagResources", []string{east, bucketARN, west, missingKey},
			`{"ResourceARNList":["`+bucketARN+`","`+missingKey+`"],"Tags":7}`,
			map[string]string{east: "kms:TagResource", west: "kms:TagResource", missingKey: "Backend"})
		expect("UntagResources", []string{east, east}, "", map[string]string{east: "kms:UntagResource"})

		s.proxy.cluster.(*fixture).Stop("eu-west-1/1")
		expect("TagResources", []string{east, west, missingKey}, `{"ResourceARNList":["`+missingKey+`"],"Tags":7}`,
			map[string]string{east: "InvalidParameterException", west: "InternalServiceException", missingKey: "Backend"})
	})
}

func TestRouterAddsKeysOfCallersAccount(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": noResources})
	s.withRealKMS(func(t *testing.T) {
		key := s.taggedKey("us-east-1", "a=b=c")
		router := NewRouter(nil, s.proxy.backend.url, s.proxy.cluster)
		for account, want := range map[string]string{
			"":             `[{"ResourceARN":"` + key + `","Tags":[{"Key":"a","Value":"b=c"}]}]`,
			"111122223333": `[]`,
		} {
			r := sign(httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{}`)), taggingService)
			r.Header.Set("X-Amz-Target", "Service.GetResources")
			r.Header.Set(accountHeader, account)
			w := httptest.NewRecorder()
			router.ServeHTTP(w, r)
			var out struct{ ResourceTagMappingList json.RawMessage }
			if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil {
				t.Fatal(err)
			}
			if string(out.ResourceTagMappingList) != want {
				t.Errorf("account %q got %s, want %s", account, w.Body, want)
			}
		}
	})
}

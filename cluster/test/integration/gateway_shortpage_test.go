package integration_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestShortPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		var key *string
		for range 3 {
			out, err := f.kms.CreateKey(t.Context(), &kms.CreateKeyInput{Tags: []types.Tag{{TagKey: new("a"), TagValue: new("b")}}})
			kmstest.OK(t, err)
			key = out.KeyMetadata.KeyId
		}
		rule := f.add(rules.Rule{Effect: rules.ShortPage})

		var sizes []int
		for pages := kms.NewListKeysPaginator(f.kms, &kms.ListKeysInput{Limit: new(int32(2))}); pages.HasMorePages(); {
			page, err := pages.NextPage(t.Context())
			kmstest.OK(t, err)
			sizes = append(sizes, len(page.Keys))
		}
		if diff := cmp.Diff([]int{0, 2, 1}, sizes); diff != "" {
			t.Errorf("page sizes (-want +got):\n%s", diff)
		}
		f.checkLog("ListKeys", "200 short-page", "200", "200")

		first, err := f.kms.ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: key})
		kmstest.OK(t, err)
		second, err := f.kms.ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: key, Marker: first.NextMarker})
		kmstest.OK(t, err)
		if len(first.Tags) != 0 {
			t.Errorf("tags on the first page = %+v, want none", first.Tags)
		}
		if !first.Truncated {
			t.Error("the first page is not marked as truncated")
		}
		if len(second.Tags) != 1 {
			t.Errorf("tags on the second page = %+v, want exactly 1", second.Tags)
		}
		if second.Truncated {
			t.Error("the second page is truncated, want it to be the last")
		}

		_, err = f.kms.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: key})
		kmstest.OK(t, err)
		if got, _ := f.rules.Get(rule.ID); got.Hits != 2 {
			t.Errorf("the rule has %d hits, want one for each first page", got.Hits)
		}

		_, _ = f.kms.ListGrants(t.Context(), &kms.ListGrantsInput{KeyId: new("11111111-1111-4111-8111-111111111111")})
		f.checkLog("ListGrants", "400 NotFoundException")

		_, err = f.rules.Add(rules.Rule{Effect: rules.ShortPage, Operation: "ListKeys,Encrypt"})
		if err == nil || !strings.Contains(err.Error(), "Encrypt has no pages") {
			t.Errorf("a short page of Encrypt: got %v", err)
		}
	})
}

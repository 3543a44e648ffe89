package stack

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// ErrUnreachable means that the upstream emulator did not respond.
var ErrUnreachable = errors.New("no response")

// iamClient calls the three IAM operations that mirroring needs. The SDK's IAM client would add
// megabytes to the binary.
type iamClient struct {
	endpoint  string
	transport http.RoundTripper
}

// iamPage is one page of results from any of the IAM operations that iamClient calls.
type iamPage struct {
	IsTruncated bool
	Marker      string
	Users       []iamEntity `xml:"UserDetailList>member"`
	Groups      []iamEntity `xml:"GroupDetailList>member"`
	Roles       []iamEntity `xml:"RoleDetailList>member"`
	Policies    []iamPolicy `xml:"Policies>member"`
	ListedRoles []iamEntity `xml:"Roles>member"`
	Keys        []accessKey `xml:"AccessKeyMetadata>member"`
}

// iamEntity is a user, group or role. Only the fields of its kind are set.
type iamEntity struct {
	ARN                string `xml:"Arn"`
	UserID             string `xml:"UserId"`
	RoleID             string `xml:"RoleId"`
	TrustPolicy        string `xml:"AssumeRolePolicyDocument"`
	MaxSessionDuration int
	Groups             []string                      `xml:"GroupList>member"`
	Attached           []string                      `xml:"AttachedManagedPolicies>member>PolicyArn"`
	Boundary           string                        `xml:"PermissionsBoundary>PermissionsBoundaryArn"`
	Tags               []struct{ Key, Value string } `xml:"Tags>member"`
	UserPolicies       []iamInlinePolicy             `xml:"UserPolicyList>member"`
	GroupPolicies      []iamInlinePolicy             `xml:"GroupPolicyList>member"`
	RolePolicies       []iamInlinePolicy             `xml:"RolePolicyList>member"`
}

type iamInlinePolicy struct{ PolicyName, PolicyDocument string }

// iamPolicy is a customer managed policy. moto omits its name, so names are taken from ARNs.
type iamPolicy struct {
	ARN      string `xml:"Arn"`
	Versions []struct {
		Document         string
		IsDefaultVersion bool
	} `xml:"PolicyVersionList>member"`
}

// authorizationDetails returns all users, groups, roles and customer managed policies.
func (c iamClient) authorizationDetails(ctx context.Context) (iamPage, error) {
	all, err := c.list(ctx, "GetAccountAuthorizationDetails", url.Values{
		"Filter.member.1": {"User"}, "Filter.member.2": {"Group"}, "Filter.member.3": {"Role"}, "Filter.member.4": {"LocalManagedPolicy"},
	})
	if err != nil || len(all.Roles) == 0 {
		return all, err
	}
	listed, err := c.list(ctx, "ListRoles", url.Values{}) // the details lack MaxSessionDuration
	durations := map[string]int{}
	for _, r := range listed.ListedRoles {
		durations[r.ARN] = r.MaxSessionDuration
	}
	for i := range all.Roles {
		all.Roles[i].MaxSessionDuration = durations[all.Roles[i].ARN]
	}
	return all, err
}

// accessKeys returns a user's access keys without their secrets.
func (c iamClient) accessKeys(ctx context.Context, user string) ([]accessKey, error) {
	all, err := c.list(ctx, "ListAccessKeys", url.Values{"UserName": {user}})
	if errors.Is(err, errNoSuchEntity) { // deleted by a concurrent request
		return nil, nil
	}
	return all.Keys, err
}

// list concatenates all pages of an operation.
func (c iamClient) list(ctx context.Context, action string, form url.Values) (all iamPage, err error) {
	form.Set("Action", action)
	form.Set("Version", "2010-05-08")
	for {
		page, err := c.call(ctx, form)
		if err != nil {
			return all, fmt.Errorf("iam:%s at %s: %w", action, c.endpoint, err)
		}
		all.Users, all.Groups, all.Roles = append(all.Users, page.Users...), append(all.Groups, page.Groups...), append(all.Roles, page.Roles...)
		all.Policies, all.ListedRoles, all.Keys = append(all.Policies, page.Policies...), append(all.ListedRoles, page.ListedRoles...), append(all.Keys, page.Keys...)
		if !page.IsTruncated {
			return all, nil
		}
		if page.Marker == form.Get("Marker") {
			return all, fmt.Errorf("iam:%s at %s: a truncated response has no new marker for the next page", action, c.endpoint)
		}
		form.Set("Marker", page.Marker)
	}
}

var errNoSuchEntity = errors.New("no such entity")

// call sends one request, signed with the development key.
func (c iamClient) call(ctx context.Context, form url.Values) (iamPage, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	text := form.Encode()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.endpoint+"/", strings.NewReader(text))
	if err != nil {
		return iamPage{}, err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set(accountHeader, sigv4.DevelopmentAccount)
	sum := sha256.Sum256([]byte(text))
	key := aws.Credentials{AccessKeyID: sigv4.DevelopmentAccessKeyID, SecretAccessKey: sigv4.DevelopmentSecret}
	if err := v4.NewSigner().SignHTTP(ctx, key, r, hex.EncodeToString(sum[:]), "iam", sts.GlobalRegion, time.Now()); err != nil {
		return iamPage{}, err
	}
	resp, err := c.transport.RoundTrip(r)
	if err != nil {
		return iamPage{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	defer resp.Body.Close()
	body, err := readControlBody(resp.Body)
	if err != nil {
		return iamPage{}, err
	}
	var out struct {
		XMLName   xml.Name
		ErrorCode string  `xml:"Error>Code"`
		Metadata  string  `xml:"ResponseMetadata"` // keeps this element out of Result
		Result    iamPage `xml:",any"`
	}
	err = xml.Unmarshal(body, &out)
	switch {
	case out.ErrorCode == "NoSuchEntity":
		return iamPage{}, errNoSuchEntity
	case err != nil || resp.StatusCode != http.StatusOK || out.XMLName.Local != form.Get("Action")+"Response":
		return iamPage{}, fmt.Errorf("the emulator must provide IAM, but responded with status %d and %.200q", resp.StatusCode, body)
	}
	return out.Result, nil
}

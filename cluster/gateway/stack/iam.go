package stack

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"

	"github.com/meridian-kms/meridian/region/api/sts"
)

// iamClient calls the few IAM operations that mirroring needs, in one account. The SDK's IAM client
// would add megabytes to the binary.
type iamClient struct {
	backend backend
	account string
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
	Version     string      `xml:"Policy>DefaultVersionId"`
	Document    string      `xml:"PolicyVersion>Document"`

	Role           iamEntity
	Attached       []string `xml:"AttachedPolicies>member>PolicyArn"`
	PolicyNames    []string `xml:"PolicyNames>member"`
	PolicyDocument string

	warnings []string // about entities that the page lacks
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
	ARN        string `xml:"Arn"`
	CreateDate string
	Versions   []struct {
		Document         string
		IsDefaultVersion bool
	} `xml:"PolicyVersionList>member"`
}

// authorizationDetails returns all users, groups, roles and customer managed policies.
func (c iamClient) authorizationDetails(ctx context.Context) (iamPage, error) {
	filter := url.Values{
		"Filter.member.1": {"User"}, "Filter.member.2": {"Group"},
		"Filter.member.3": {"LocalManagedPolicy"}, "Filter.member.4": {"Role"},
	}
	all, err := c.list(ctx, "GetAccountAuthorizationDetails", maps.Clone(filter))
	if errors.Is(err, errInternal) {
		// moto fails the whole listing if it cannot encode one role, such as a stack's role with an inline policy.
		filter.Del("Filter.member.4")
		all, err = c.list(ctx, "GetAccountAuthorizationDetails", filter)
		if err == nil {
			err = c.addEachRole(ctx, &all)
		}
		return all, err
	}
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

// addEachRole reads the roles into all one at a time, and skips those that the backend fails to return.
func (c iamClient) addEachRole(ctx context.Context, all *iamPage) error {
	listed, err := c.list(ctx, "ListRoles", url.Values{})
	if err != nil {
		return err
	}
	for _, r := range listed.ListedRoles {
		_, name := splitARN(r.ARN)
		switch role, err := c.role(ctx, name); {
		case err == nil:
			all.Roles = append(all.Roles, role)
		case errors.Is(err, errInternal), errors.Is(err, errNoSuchEntity):
			all.warnings = append(all.warnings, "role "+name+" is skipped, because the emulator fails to return it")
		default:
			return err
		}
	}
	return nil
}

// role returns a role with all of its policies, as GetAccountAuthorizationDetails would.
func (c iamClient) role(ctx context.Context, name string) (iamEntity, error) {
	page, err := c.call(ctx, "GetRole", url.Values{"RoleName": {name}})
	if err != nil {
		return iamEntity{}, err
	}
	role := page.Role
	page, err = c.list(ctx, "ListAttachedRolePolicies", url.Values{"RoleName": {name}})
	if err != nil {
		return iamEntity{}, err
	}
	role.Attached = page.Attached
	page, err = c.list(ctx, "ListRolePolicies", url.Values{"RoleName": {name}})
	if err != nil {
		return iamEntity{}, err
	}
	for _, policy := range page.PolicyNames {
		inline, err := c.call(ctx, "GetRolePolicy", url.Values{"RoleName": {name}, "PolicyName": {policy}})
		if err != nil {
			return iamEntity{}, err
		}
		role.RolePolicies = append(role.RolePolicies, iamInlinePolicy{policy, inline.PolicyDocument})
	}
	return role, nil
}

// accessKeys returns a user's access keys without their secrets.
func (c iamClient) accessKeys(ctx context.Context, user string) ([]accessKey, error) {
	all, err := c.list(ctx, "ListAccessKeys", url.Values{"UserName": {user}})
	if errors.Is(err, errNoSuchEntity) { // deleted by a concurrent request
		return nil, nil
	}
	return all.Keys, err
}

// managedPolicy returns the document of a managed policy, or "" if the backend does not have it.
func (c iamClient) managedPolicy(ctx context.Context, arn string) (string, error) {
	page, err := c.call(ctx, "GetPolicy", url.Values{"PolicyArn": {arn}})
	if err == nil {
		page, err = c.call(ctx, "GetPolicyVersion", url.Values{"PolicyArn": {arn}, "VersionId": {page.Version}})
	}
	if errors.Is(err, errNoSuchEntity) {
		return "", nil
	}
	return trimPolicy(decodeDocument(page.Document)), err
}

// list concatenates all pages of an operation.
func (c iamClient) list(ctx context.Context, action string, form url.Values) (all iamPage, err error) {
	for {
		page, err := c.call(ctx, action, form)
		if err != nil {
			return all, err
		}
		all.Users = append(all.Users, page.Users...)
		all.Groups = append(all.Groups, page.Groups...)
		all.Roles = append(all.Roles, page.Roles...)
		all.Policies = append(all.Policies, page.Policies...)
		all.ListedRoles = append(all.ListedRoles, page.ListedRoles...)
		all.Keys = append(all.Keys, page.Keys...)
		all.Attached = append(all.Attached, page.Attached...)
		all.PolicyNames = append(all.PolicyNames, page.PolicyNames...)
		if !page.IsTruncated {
			return all, nil
		}
		if page.Marker == form.Get("Marker") {
			return all, fmt.Errorf("iam:%s at %s: a truncated response has no new marker for the next page",
				action, c.backend.url)
		}
		form.Set("Marker", page.Marker)
	}
}

var (
	errNoSuchEntity = errors.New("no such entity")
	errInternal     = errors.New("the emulator failed with status 500")
)

// call sends one IAM Query API request to the backend emulator, and returns the result element of the XML
// response. The error wraps errNoSuchEntity if the entity does not exist.
func (c iamClient) call(ctx context.Context, action string, form url.Values) (_ iamPage, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("iam:%s at %s: %w", action, c.backend.url, err)
		}
	}()
	form.Set("Action", action)
	form.Set("Version", "2010-05-08")
	resp, body, err := c.backend.do(ctx, lookup{
		service: "iam",
		region:  sts.GlobalRegion,
		account: c.account,
		method:  http.MethodPost,
		target:  "/",
		header:  http.Header{"Content-Type": {"application/x-www-form-urlencoded"}},
		body:    []byte(form.Encode()),
	})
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
	case resp.StatusCode == http.StatusInternalServerError:
		return iamPage{}, fmt.Errorf("%w and %.200q", errInternal, body)
	case err != nil || resp.StatusCode != http.StatusOK || out.XMLName.Local != action+"Response":
		return iamPage{}, fmt.Errorf("the emulator must provide IAM, but responded with status %d and %.200q",
			resp.StatusCode, body)
	}
	return out.Result, nil
}

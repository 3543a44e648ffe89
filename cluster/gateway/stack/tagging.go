package stack

// The Resource Groups Tagging API runs in the backend, which does not have Meridian's keys. This file adds them to
// GetResources, where they follow the backend's resources in the order of their IDs. TagResources and UntagResources
// report them as failures.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

const (
	taggingService = "tagging"
	// keyTokenPrefix starts the token of a page that has only Meridian's keys. The ID of its first key follows.
	keyTokenPrefix      = "meridian-"
	maxResourcesPerPage = 100
)

// taggingRequest has the parameters of GetResources, and the resources of TagResources and UntagResources.
type taggingRequest struct {
	ResourceARNList     []string
	ResourceTypeFilters []string
	TagFilters          []tagFilter

	PaginationToken  string
	ResourcesPerPage int
	TagsPerPage      int

	IncludeComplianceDetails  bool
	ExcludeCompliantResources bool
}

type tagFilter struct {
	Key    string
	Values []string // empty for any value
}

// prepareTagging prepares a request of the Tagging API, in either of its protocols.
func (c *call) prepareTagging() error {
	if c.service != taggingService {
		return nil
	}
	operation := cborOperation(c.r)
	if operation == "" {
		return c.includeKeys()
	}
	if err := c.translateFromCBOR(operation); err != nil {
		return err
	}
	if err := c.includeKeys(); err != nil {
		return err
	}
	c.onResponse(c.translateToCBOR) // last, because the other steps edit JSON
	return nil
}

// maxTaggingBody limits a request that may be encoded again, because JSON's escapes can make a text six times as long.
// AWS's largest request, GetResources with 50 filters of 20 values, has about 256,000 characters.
const maxTaggingBody = 2 << 20

// readTaggingRequest is [call.readRequest] with the limit of the Tagging API.
func (c *call) readTaggingRequest(valueBytes func([]byte) int) ([]byte, error) {
	body, err := c.readRequest(valueBytes)
	if len(body) > maxTaggingBody {
		const format = "The request is larger than %d MiB: send fewer resources, tags or filters."
		return nil, invalidParameter(format, maxTaggingBody>>20)
	}
	return body, err
}

// includeKeys makes a request in JSON account for Meridian's keys.
func (c *call) includeKeys() error {
	namesResources := slices.Contains([]string{"GetResources", "TagResources", "UntagResources"}, c.operation)
	if !namesResources || c.account == "" { // a router may not know the account
		return nil
	}
	body, err := c.readTaggingRequest(jsonValueBytes)
	if err != nil {
		return err
	}
	var in taggingRequest
	if err := json.Unmarshal(body, &in); err != nil && len(body) > 0 {
		return invalidParameter("The request is malformed: %v", err)
	}
	if c.operation != "GetResources" {
		c.failKeyTagging(body, in.ResourceARNList)
		return nil
	}

	if firstID, ok := strings.CutPrefix(in.PaginationToken, keyTokenPrefix); ok {
		if !arn.ValidKeyID(firstID) {
			return invalidParameter("The PaginationToken is invalid: pass that of the previous response.")
		}
		c.response = object{"ResourceTagMappingList": []any{}, "PaginationToken": ""}
		return c.addKeys(c.response, &in, firstID)
	}
	if !c.selectsKeys(&in) {
		return nil
	}
	c.onSuccess(func(out object) (bool, error) {
		isKeysPage := out.text("PaginationToken") == ""
		if len(in.ResourceARNList) > 0 { // AWS returns a single page, but moto may not
			isKeysPage = in.PaginationToken == ""
		}
		if !isKeysPage {
			return false, nil
		}
		return true, c.addKeys(out, &in, "")
	})
	return nil
}

// selectsKeys reports whether GetResources could return any key. If not, it works while KMS is down.
func (c *call) selectsKeys(in *taggingRequest) bool {
	if in.ExcludeCompliantResources { // there are no tag policies to violate
		return false
	}
	isKeyType := func(name string) bool { return name == "kms" || name == "kms:key" }
	isKey := func(name string) bool { return strings.HasPrefix(name, c.keyARN("")) }
	return emptyOrAny(in.ResourceTypeFilters, isKeyType) && emptyOrAny(in.ResourceARNList, isKey)
}

func emptyOrAny(filter []string, match func(string) bool) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, match)
}

// addKeys fills the rest of a page with the matching keys from firstID on. If more remain, it sets the page's token.
func (c *call) addKeys(page object, in *taggingRequest, firstID string) error {
	resources, _ := page["ResourceTagMappingList"].([]any)
	tagCount := 0
	for _, resource := range page.objects("ResourceTagMappingList") {
		tagCount += max(len(resource.objects("Tags")), 1)
	}
	ids := keyIDsByOwner(in.ResourceARNList)[keyOwner{c.region, c.account}]
	if len(ids) == 0 && len(in.ResourceARNList) > 0 {
		return nil
	}

	for key, err := range c.storedKeys(firstID, ids) {
		if err != nil {
			return err
		}
		if !in.matches(key.tags) {
			continue
		}
		tagCount += len(key.tags)
		if len(resources) > 0 && !in.fitsPage(len(resources)+1, tagCount) {
			page["PaginationToken"] = keyTokenPrefix + key.id
			break
		}
		resource := object{"ResourceARN": c.keyARN(key.id), "Tags": key.tags}
		if in.IncludeComplianceDetails {
			resource["ComplianceDetails"] = object{
				"ComplianceStatus":           true,
				"NoncompliantKeys":           []string{},
				"KeysWithNoncompliantValues": []string{},
			}
		}
		resources = append(resources, resource)
		page["ResourceTagMappingList"] = resources
	}
	return nil
}

// matches reports whether a key has tags, and they satisfy every tag filter.
func (in *taggingRequest) matches(tags []keyTag) bool {
	for _, filter := range in.TagFilters {
		if !slices.ContainsFunc(tags, filter.matches) {
			return false
		}
	}
	return len(tags) > 0
}

func (f tagFilter) matches(t keyTag) bool {
	return t.Key == f.Key && (len(f.Values) == 0 || slices.Contains(f.Values, t.Value))
}

// fitsPage reports whether one page may have so many resources and tags.
func (in *taggingRequest) fitsPage(resources, tags int) bool {
	switch {
	case len(in.ResourceARNList) > 0:
		return true
	case in.ResourcesPerPage > 0 && resources > in.ResourcesPerPage:
		return false
	case in.TagsPerPage > 0 && tags > in.TagsPerPage:
		return false
	}
	return resources <= maxResourcesPerPage
}

type keyOwner struct{ region, account string }

// keyIDsByOwner returns the IDs of those resources that could be keys in Meridian.
func keyIDsByOwner(resources []string) map[keyOwner][]string {
	ids := map[keyOwner][]string{}
	for _, name := range resources {
		if key, err := arn.ParseKey(name); err == nil {
			owner := keyOwner{key.Region, key.Account}
			ids[owner] = append(ids[owner], key.ID)
		}
	}
	return ids
}

// failKeyTagging moves Meridian's keys, which the backend cannot change, from a request of TagResources or
// UntagResources to the FailedResourcesMap of its response.
func (c *call) failKeyTagging(body []byte, resources []string) {
	failures := c.keyFailures(resources)
	if len(failures) == 0 {
		return
	}
	others := slices.DeleteFunc(resources, func(name string) bool { return failures[name] != nil })
	if len(others) == 0 {
		c.response = object{"FailedResourcesMap": failures}
		return
	}

	in := decodeObject(body)
	in["ResourceARNList"] = others
	c.replaceRequestBody(in.encode())
	c.onSuccess(func(out object) (bool, error) {
		backendFailures, _ := out["FailedResourcesMap"].(map[string]any)
		maps.Copy(failures, backendFailures)
		out["FailedResourcesMap"] = failures
		return true, nil
	})
}

// keyFailures returns the FailureInfo of each resource that is a key in Meridian, or may be one in a Region that is
// down.
func (c *call) keyFailures(resources []string) object {
	unsupported := &serviceError{http.StatusBadRequest, "InvalidParameterException", fmt.Sprintf(
		"Meridian does not support %s for its KMS keys. Use kms:%s.", c.operation, strings.TrimSuffix(c.operation, "s"),
	)}
	failures := object{}
	outages := map[string]*serviceError{} // by Region, so that the request waits for each only once
	for owner, ids := range keyIDsByOwner(resources) {
		at := *c
		at.region = owner.region
		at.account = owner.account
		var found []string
		if outages[owner.region] == nil {
			found, outages[owner.region] = at.existingKeys(ids)
		}
		if outages[owner.region] != nil {
			found = ids
		}

		e := cmp.Or(outages[owner.region], unsupported)
		for _, id := range found {
			failures[at.keyARN(id)] = object{"StatusCode": e.status, "ErrorCode": e.code, "ErrorMessage": e.message}
		}
	}
	return failures
}

// existingKeys returns those of the IDs that belong to keys in c's Region and account.
func (c *call) existingKeys(ids []string) (found []string, _ *serviceError) {
	for key, err := range c.storedKeys("", ids) {
		if err != nil {
			return nil, err
		}
		found = append(found, key.id)
	}
	return found, nil
}

func invalidParameter(format string, args ...any) error {
	return &serviceError{http.StatusBadRequest, "InvalidParameterException", fmt.Sprintf(format, args...)}
}

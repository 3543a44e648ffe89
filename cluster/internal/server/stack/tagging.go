package stack

// The Resource Groups Tagging API runs in the backend, which does not have Meridian's keys. This file adds them to
// GetResources. They follow the backend's resources, in the order of their IDs.

import (
	"encoding/json"
	"fmt"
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

// prepareTagging makes a request of the Tagging API account for Meridian's keys.
func (c *call) prepareTagging() error {
	namesResources := slices.Contains([]string{"GetResources", "TagResources", "UntagResources"}, c.operation)
	if c.service != taggingService || !namesResources {
		return nil
	}
	body, err := c.readRequest(jsonValueBytes)
	if err != nil {
		return err
	}
	var in taggingRequest
	if err := json.Unmarshal(body, &in); err != nil && len(body) > 0 {
		return invalidParameter("The request is malformed: %v", err)
	}
	if c.operation != "GetResources" {
		return c.rejectKeyTagging(in.ResourceARNList)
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
	wanted := func(id string) bool {
		return id >= firstID && emptyOrAny(in.ResourceARNList, func(name string) bool { return name == c.keyARN(id) })
	}

	for key, err := range c.storedKeys(wanted) {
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

// rejectKeyTagging returns an error if one of the resources is a key in Meridian, which the backend cannot change.
func (c *call) rejectKeyTagging(resources []string) error {
	for _, name := range resources {
		owner := c.at(name)
		keyID, isKey := strings.CutPrefix(name, owner.keyARN(""))
		if !isKey {
			continue
		}
		for _, err := range owner.storedKeys(func(id string) bool { return id == keyID }) {
			if err != nil {
				return err
			}
			return invalidParameter("Meridian does not support %s for its KMS key %s, so no resource was changed. "+
				"Use kms:%s for the key.", c.operation, name, strings.TrimSuffix(c.operation, "s"))
		}
	}
	return nil
}

func invalidParameter(format string, args ...any) error {
	return &serviceError{http.StatusBadRequest, "InvalidParameterException", fmt.Sprintf(format, args...)}
}

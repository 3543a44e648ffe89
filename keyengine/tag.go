package keyengine

import (
	"slices"
	"strings"
	"unicode"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// MaxTagsPerKey is the maximum number of tags on one key.
const MaxTagsPerKey = 50

// TagResource is the command that adds tags to a key or overwrites their values.
type TagResource struct{ Request *kmsapi.TagResourceRequest }

func (c TagResource) decide(d *draft) (any, error) {
	t, err := d.resolveAndCheck(d.facts, "TagResource", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	given, err := d.requestedTags(c.Request.Tags)
	if err != nil {
		return nil, err
	}
	given, err = checkTags(given)
	if err != nil {
		return nil, err
	}
	tags := t.key().Tags
	return nil, d.setTags(t, tags, mergeTags(tags, given))
}

// UntagResource is the command that removes tags from a key. Unknown tag keys are ignored.
type UntagResource struct{ Request *kmsapi.UntagResourceRequest }

func (c UntagResource) decide(d *draft) (any, error) {
	t, err := d.resolveAndCheck(d.facts, "UntagResource", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(c.Request.TagKeys, reservedTag) {
		return nil, errReservedTag()
	}
	tags := t.key().Tags
	rest := slices.DeleteFunc(slices.Clone(tags), func(tag family.Tag) bool {
		return slices.Contains(c.Request.TagKeys, tag.Key)
	})
	return nil, d.setTags(t, tags, rest)
}

// setTags enforces the tag limit and emits TagsChanged if the tags differ.
func (d *draft) setTags(t *target, before, after []family.Tag) error {
	if len(after) > MaxTagsPerKey {
		return tooManyTags()
	}
	if !slices.Equal(before, after) {
		d.emit(TagsChanged{Account: t.ref.Account, KeyID: t.ref.KeyID, Tags: after})
	}
	return nil
}

func tooManyTags() error {
	return apiError(kmsapi.TagException, "Too many tags")
}

// requestedTags converts a request's tags and rejects characters that AWS does not allow. Stored
// tags may still contain such characters, because earlier releases accepted them.
func (d *draft) requestedTags(in []kmsapi.Tag) ([]family.Tag, error) {
	var tags []family.Tag
	for _, t := range in {
		tag := family.Tag{Key: val(t.TagKey), Value: val(t.TagValue)}
		switch {
		case d.facts.Seeding:
		case strings.ContainsFunc(tag.Key, invalidTagRune):
			return nil, invalidTag("key", tag.Key)
		case strings.ContainsFunc(tag.Value, invalidTagRune):
			return nil, invalidTag("value", tag.Value)
		}
		tags = append(tags, tag)
	}
	return tags, nil
}

func invalidTagRune(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsSpace(r) && !strings.ContainsRune("_.:/=+-@", r)
}

func invalidTag(part, text string) error {
	return apiError(kmsapi.TagException,
		"Invalid tag %s '%s': tags may contain only letters, digits, white space and _ . : / = + - @", part, text)
}

func apiTags(tags []family.Tag) []kmsapi.Tag {
	out := []kmsapi.Tag{}
	for _, t := range tags {
		out = append(out, kmsapi.Tag{TagKey: new(t.Key), TagValue: new(t.Value)})
	}
	return out
}

// newTags validates and sorts the tags of a new key.
func newTags(given []family.Tag) ([]family.Tag, error) {
	tags, err := checkTags(given)
	if err == nil && len(tags) > MaxTagsPerKey {
		err = tooManyTags()
	}
	return tags, err
}

// checkTags rejects duplicate and reserved tag keys and returns the tags sorted by key.
func checkTags(given []family.Tag) ([]family.Tag, error) {
	tags := slices.SortedFunc(slices.Values(given), func(a, b family.Tag) int { return strings.Compare(a.Key, b.Key) })
	for i, t := range tags {
		if i > 0 && tags[i-1].Key == t.Key {
			return nil, apiError(kmsapi.TagException, "Duplicate tag keys")
		}
		if reservedTag(t.Key) {
			return nil, errReservedTag()
		}
	}
	return tags, nil
}

// reservedTag reports whether a tag key has the reserved "aws:" prefix, ignoring case.
func reservedTag(key string) bool {
	const aws = "aws:"
	return len(key) >= len(aws) && strings.EqualFold(key[:len(aws)], aws)
}

func errReservedTag() error {
	return apiError(kmsapi.TagException, "Tags beginning with aws: are reserved")
}

// mergeTags returns the union of two tag lists, sorted by key. For a key in both lists, over wins.
func mergeTags(under, over []family.Tag) []family.Tag {
	merged := slices.Clone(over)
	for _, t := range under {
		if !slices.ContainsFunc(over, func(other family.Tag) bool { return other.Key == t.Key }) {
			merged = append(merged, t)
		}
	}
	slices.SortFunc(merged, func(a, b family.Tag) int { return strings.Compare(a.Key, b.Key) })
	return merged
}

// ListResourceTags returns a page of a key's tags, sorted by tag key.
func (v *View) ListResourceTags(f Facts, in *kmsapi.ListResourceTagsRequest) (*kmsapi.ListResourceTagsResponse, error) {
	t, err := v.resolveAndCheck(f, "ListResourceTags", in.KeyId)
	if err != nil {
		return nil, err
	}
	tags, truncated, next, err := pageOf(t.key().Tags, func(t family.Tag) string { return t.Key },
		"ListResourceTags", t.ref.String(), in.Limit, in.Marker, 50)
	if err != nil {
		return nil, err
	}
	return &kmsapi.ListResourceTagsResponse{Tags: apiTags(tags), Truncated: truncated, NextMarker: next}, nil
}

func (e TagsChanged) evolve(s state) {
	s.changeKey(Ref{e.Account, e.KeyID}, func(k *Key) { k.Tags = e.Tags })
}

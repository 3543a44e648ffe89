package identity

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// check validates the request parameters, using AWS's error messages, and returns a partially
// filled session.
func (in *AssumeRole) check() (*Session, *kmsapi.Error) {
	const namePattern = "Member must satisfy regular expression pattern: [\\w+=,.@-]* and have length between 2 and "
	switch {
	case len(in.RoleARN) < 20 || len(in.RoleARN) > 2048:
		return nil, invalid(in.RoleARN, "roleArn", "Member must have length between 20 and 2048")
	case !isSessionName(in.SessionName):
		return nil, invalid(in.SessionName, "roleSessionName", namePattern+"64")
	case in.Seconds != 0 && (in.Seconds < 900 || in.Seconds > 12*hour):
		return nil, kmsapi.Errorf(ValidationError,
			"1 validation error detected: Value '%d' at 'durationSeconds' failed to satisfy constraint: "+
				"Member must have value between 900 and 43200", in.Seconds)
	case in.SourceID != "" && (len(in.SourceID) < 2 || !validName(in.SourceID, 256)):
		return nil, invalid(in.SourceID, "sourceIdentity", namePattern+"256")
	case in.ExternalID != "" && (len(in.ExternalID) < 2 || len(in.ExternalID) > 1224):
		return nil, invalid(in.ExternalID, "externalId", "Member must have length between 2 and 1224")
	}
	return in.checkSession()
}

// isSessionName reports whether s is valid as a role session name.
func isSessionName(s string) bool { return len(s) >= 2 && validName(s, 64) }

// checkSession validates the session policies and tags, and returns the session that has them.
func (in *AssumeRole) checkSession() (*Session, *kmsapi.Error) {
	s := &Session{
		Name:        in.SessionName,
		Policy:      in.Policy,
		PolicyNames: in.PolicyARNs,
		SourceID:    in.SourceID,
	}

	switch {
	case len(in.PolicyARNs) > maxSessionPolicies:
		return nil, kmsapi.Errorf(ValidationError,
			"1 validation error detected: Value at 'policyArns' failed to satisfy constraint: "+
				"Member must have length less than or equal to 10")
	case len(in.Tags) > maxTags:
		return nil, kmsapi.Errorf(ValidationError,
			"1 validation error detected: Value at 'tags' failed to satisfy constraint: "+
				"Member must have length less than or equal to %d", maxTags)
	}

	if in.Policy != "" {
		if policyLength(in.Policy) > sessionPolicy.maxChars {
			return nil, kmsapi.Errorf(PackedPolicyTooLarge,
				"The session policy is longer than %d characters.", sessionPolicy.maxChars)
		}
		if _, err := sessionPolicy.read(in.Policy); err != nil {
			return nil, kmsapi.Errorf(MalformedPolicyDocument, "The session policy is invalid: %v", err)
		}
	}

	tags := map[string]string{}
	seenKeys := map[string]bool{} // lets checkTag reject keys that differ only in case
	for _, t := range in.Tags {
		if err := checkTag(t.Key, t.Value, seenKeys); err != nil {
			return nil, kmsapi.Errorf(ValidationError, "Session tags: %v", err)
		}
		tags[t.Key] = t.Value
	}
	for _, key := range in.Transitive {
		i := slices.IndexFunc(in.Tags, func(t Tag) bool { return strings.EqualFold(t.Key, key) })
		if i < 0 {
			return nil, kmsapi.Errorf(ValidationError,
				"The specified transitive tag key must be included in the requested tags: %.128s", key)
		}
		s.Transitive = append(s.Transitive, in.Tags[i].Key) // spelled as in the tag, by which its value is found
	}
	s.Tags = sortedTags(tags)
	return s, nil
}

func invalid(value, field, constraint string) *kmsapi.Error {
	return kmsapi.Errorf(ValidationError,
		"1 validation error detected: Value '%s' at '%s' failed to satisfy constraint: %s",
		excerpt(value), field, constraint)
}

package rules

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Names decodes Rule.Operation or Rule.Region from JSON, where a list may also be an array.
type Names string

// errNoNames rejects a list that would otherwise match everything.
var errNoNames = errors.New("a list of operations or Regions needs at least one name: omit the field to match all")

// UnmarshalJSON accepts a string or an array of strings.
func (n *Names) UnmarshalJSON(text []byte) error {
	if json.Unmarshal(text, (*string)(n)) == nil {
		return nil
	}
	var list []string
	if json.Unmarshal(text, &list) != nil {
		return fmt.Errorf("operation and region must each be a name or a list of names, not %.20s", text)
	}
	*n = Names(strings.Join(list, ","))
	if *n == "" {
		return errNoNames
	}
	return nil
}

// Regions returns the Regions that the rule is restricted to, or nil if it matches all.
func (r *Rule) Regions() []string { return splitNames(r.Region) }

func splitNames(names string) (list []string) {
	if names == "" {
		return nil
	}
	for name := range strings.SplitSeq(names, ",") {
		list = append(list, strings.TrimSpace(name))
	}
	return list
}

// matchesName reports whether a comma-separated list is empty or contains name.
func matchesName(names, name string) bool {
	return names == "" || names == name || (strings.Contains(names, name) && slices.Contains(splitNames(names), name))
}

var (
	// callerARN captures the partition, the account and, for a role, its name without the path.
	callerARN = regexp.MustCompile(`^arn:([a-z-]+):(?:iam|sts)::(\d{12}):` +
		`(?:root|user/\S+|role/(?:\S+/)?([^\s/]+)|assumed-role/\S+/\S+)$`)
	accessKeyID = regexp.MustCompile(`^\w{16,128}$`)
)

func (r *Rule) validateCaller() error {
	part := callerARN.FindStringSubmatch(r.Caller)
	switch {
	case r.Caller == "" || accessKeyID.MatchString(r.Caller):
	case part == nil:
		return fmt.Errorf("caller must be an access key ID or the ARN of a user, role or session, "+
			"such as arn:aws:iam::111122223333:role/app, not %.100q", r.Caller)
	case r.Account != "" && r.Account != part[2]:
		return fmt.Errorf("the caller is not in account %s, so the rule would match nothing: omit the account",
			r.Account)
	}
	return nil
}

// matchesCaller reports whether caller sent req. A role matches all of its sessions.
func matchesCaller(caller string, req *Request) bool {
	if caller == req.Caller || caller == req.AccessKey {
		return true
	}
	part := callerARN.FindStringSubmatch(caller)
	if part == nil || part[3] == "" {
		return false
	}
	return strings.HasPrefix(req.Caller, "arn:"+part[1]+":sts::"+part[2]+":assumed-role/"+part[3]+"/")
}

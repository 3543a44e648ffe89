package rules

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// FailAgain returns a rule that fails the next request with c's operation, Region, caller and key, and its retries.
// The failure is of the same kind as c's, or KMSInternalException if c succeeded. callerARN may be empty if unknown.
//
// It returns false if no rule matches c without also matching other callers, or requests that do not name c's key.
func (c *Call) FailAgain(callerARN string) (Rule, bool) {
	op, known := kmsapi.Lookup(c.Operation)
	if !known || c.Account == "" {
		return Rule{}, false
	}
	if _, isRoot := sigv4.DevelopmentAccountOf(c.AccessKey); isRoot {
		callerARN = "arn:" + arn.PartitionOf(c.Region) + ":iam::" + c.Account + ":root"
	}

	r := c.failure()
	r.Operation = c.Operation
	r.Region = c.Region
	r.Account = c.Account
	r.Caller = cmp.Or(callerARN, c.AccessKey)
	r.Count = 1
	r.Attempts = AttemptsAll
	key := c.subject()
	if takesKey(op) {
		if key == "" || len(key) >= maxLogged { // the log may have truncated it
			return Rule{}, false
		}
		r.Key = key
		r.SourceOnly = c.Operation == "ReEncrypt"
	}
	if strings.HasPrefix(r.Key, "alias/") { // other accounts have aliases of the same name
		r.Key = strings.Join([]string{"arn", arn.PartitionOf(c.Region), "kms", c.Region, c.Account, key}, ":")
	}
	if r.Caller == "" || strings.HasPrefix(r.Caller, mask) || r.Validate() != nil {
		return Rule{}, false
	}

	req := &Request{
		Operation: c.Operation,
		Region:    c.Region,
		Account:   c.Account,
		Caller:    callerARN,
		AccessKey: c.AccessKey,
	}
	matcher := activeRule{Rule: r, key: parseKey(r.Key)}
	return r, matcher.matches(req, func() []keyRef { return []keyRef{parseKey(key)} })
}

// subject returns the key that the request is about: the source of a ReEncrypt, and the target of an alias.
func (c *Call) subject() string {
	if c.Operation == "ReEncrypt" {
		return c.SourceKey
	}
	if c.Operation == "CreateAlias" || c.Operation == "UpdateAlias" {
		return c.TargetKey
	}
	return cmp.Or(c.KeyID, c.ImpliedKey)
}

// failure returns a rule with only the effect that gives a client what c's client got.
func (c *Call) failure() Rule {
	switch {
	case c.Injected == LostResponse:
		return Rule{Effect: LostResponse}
	case c.Injected == Outage:
		return Rule{Effect: Outage, Mode: c.Mode}
	case c.Status == 0: // the client gave up waiting
		return Rule{Effect: Outage, Mode: ModeHang}
	case c.Status == http.StatusOK:
		return Rule{Effect: Error}
	case c.Error == kmsapi.ThrottlingException:
		return Rule{Effect: Throttle}
	}
	return Rule{Effect: Error, Error: c.Error}
}

// Quote makes the rule's error carry the message of an earlier one, if the effect takes a message and this one fits.
func (r *Rule) Quote(message string) {
	if (r.Effect == Error || r.Effect == Throttle) && len(message) <= maxText {
		r.Message = message
	}
}

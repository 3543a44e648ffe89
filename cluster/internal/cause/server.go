package cause

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file explains the failures that do not depend on a key: faults, outages and authentication.

// effects says what each fault does to a request. It is read-only.
var effects = map[rules.Effect]string{
	rules.Error:        "failed the request, which was not executed",
	rules.Throttle:     "throttled the request, which was not executed",
	rules.Latency:      "delayed the request",
	rules.LostResponse: "closed the connection after the request was executed",
	rules.StaleRead:    "served the request from an earlier state, which hid the latest change",
	rules.Outage:       "made the Region unavailable, so the request was not executed",
	rules.ShortPage:    "returned an empty page with a marker",
}

func (f *failure) injected() Explanation {
	effect := effects[f.Injected]
	switch {
	case f.Injected == rules.Outage && f.health.isDown(f.Region): // removing the rule would not bring it back
		return because("Fault rule %s (%s) %s.", f.Rule, f.Injected, effect)
	case f.Rule != "":
		return because("Fault rule %s (%s) %s.", f.Rule, f.Injected, effect).
			then("Make the client handle this, or remove the rule with `meridian rule remove %s`.", f.Rule)
	case f.Injected == rules.StaleRead:
		return because("Simulated eventual consistency %s.", effect).
			then("Retry after a change, as AWS requires. `meridian faults` shows the setting.")
	}
	return because("An injected fault %s.", effect).then("`meridian faults` lists the active faults.")
}

// unavailable explains a server error, or a request that got no response.
func (f *failure) unavailable(context.Context) Explanation {
	e := because("No fault rule failed the request. The Region was stopped, had no leader, was partitioned or " +
		"was overloaded, unless the message names another cause.")
	if faults := f.faultsInRegion(); len(faults) > 0 {
		e = because("The request met these faults: %s.", strings.Join(faults, "; "))
	} else if f.Error == "" {
		e = because("The connection ended before the response: the client gave up, or the server stopped.")
	}

	const checkWrite = "A write may have taken effect, so check before you repeat it."
	if f.health.isDown(f.Region) {
		return e.then(checkWrite)
	}
	return e.then("Run `meridian status`, whose last line is the next step. " + checkWrite)
}

// faultsInRegion describes the faults that stopped or separated nodes of the request's Region while it was served.
func (f *failure) faultsInRegion() (texts []string) {
	if f.Seq == 0 { // the audit log has Region time, and the fault log the system's
		return nil
	}
	history, _ := faultlog.Open(f.cluster.Dir, nil).Read() // an unreadable log has no entries
	entries := history.Since(f.Time).Entries
	end := f.Time.Add(time.Duration(f.LatencyMs * float64(time.Millisecond)))
	for i, e := range entries {
		stopsNode := e.Kind == faultlog.Stopped || e.Kind == faultlog.Paused || e.Kind == faultlog.Recover
		inRegion := layout.RegionOf(e.A) == f.Region && (stopsNode || layout.RegionOf(e.B) == f.Region)
		if inRegion && !e.Begin.After(end) && !faultlog.PartOfRegionFault(entries, i) {
			texts = append(texts, e.Text)
		}
	}
	return texts
}

const useEnv = "`meridian env` prints credentials that work."

var (
	expiredToken = fixedText("The session or the web identity token has expired, by the machine's clock.",
		"Get new credentials, as with AssumeRole, or let the SDK refresh them.")
	unsigned           = fixedText("The request has no signature.", "Give the client credentials. "+useEnv)
	malformedSignature = fixedText(
		"The Authorization header, or the query of a presigned URL, is malformed or lacks a part of the signature.",
		"Sign with an AWS SDK, and check that the access key and the Region are neither empty nor quoted.",
	)
)

func (f *failure) unknownAccessKey(context.Context) Explanation {
	development, _ := f.cluster.DevelopmentKeys() // an invalid identity file is ignored, as by the nodes
	_, isDevelopmentKey := sigv4.DevelopmentAccountOf(f.AccessKey)
	switch {
	case isDevelopmentKey && !development.Enabled:
		return because("The access key %s is disabled: %s.", f.AccessKey, development.Reason).
			then("Enable it, or use an access key of the identity file.")
	case isDevelopmentKey:
		return because("The access key %s works now, but only without a session token. "+
			"The request had one, or the identity file has changed since.", f.AccessKey).
			then("Unset AWS_SESSION_TOKEN, and remove any session token from the client's profile and code.")
	case strings.HasPrefix(f.AccessKey, "ASIA"):
		return because("The access key %q is temporary. This server did not issue it, its session token is missing "+
			"or altered, or its role is gone.", f.AccessKey).
			then("Get the session from this server's STS, and send all three of its values. " + useEnv)
	}
	e := because("The access key %q is not in the identity file, or came with a session token.", f.AccessKey)
	if !development.Enabled {
		return e.then("Use an access key of the identity file, without a session token.")
	}
	return e.then("Use the access key test with the secret test, or add yours to an identity file. " + useEnv)
}

// wrongSignature tells the causes of InvalidSignatureException apart by their messages, which are AWS's.
func (f *failure) wrongSignature(context.Context) Explanation {
	starts := func(prefix string) bool { return strings.HasPrefix(f.Message, prefix) }
	switch {
	case starts("Signature expired"), starts("Signature not yet current"):
		return because("The client's clock differs from this machine's, as when a test mocks the time, " +
			"or a presigned URL is too old.").
			then("Sign with the real time. To move the dates of keys, use `meridian clock advance`.")
	case starts("Credential should be scoped to a valid region"):
		return because("The request is signed for the Region %q, which this endpoint does not serve.", f.Region).
			then("Set the client's Region to one that it serves, or start the server with that Region in --regions.")
	case !starts("The request signature we calculated"):
		return Explanation{}
	}
	secret := "the one in the identity file, or the one that STS returned"
	if _, ok := sigv4.DevelopmentAccountOf(f.AccessKey); ok {
		secret = sigv4.DevelopmentSecret
	}
	return because("The secret for the access key %s is wrong, or a proxy changed a signed part of the request.",
		cmp.Or(f.AccessKey, "of the request")).then("Set the secret access key to %s.", secret)
}

package region

import (
	"encoding/hex"
	"strconv"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// asked is the asker of a call with the call: one piece of memory.
type asked struct {
	keyengine.AuthRequest
	arrival
}

// asker returns the caller and the context of a call, for the decisions about it.
func (r *callers) asker(call *kmsapi.Call, in kmsapi.Input, tokens []keyengine.GrantRef) *keyengine.AuthRequest {
	caller := r.callerOf(call)
	whole := &asked{AuthRequest: r.asks, arrival: arrival{r: r, call: call, caller: caller, in: in}}
	a := &whole.AuthRequest
	a.Who, a.Policies = &caller.Who, &caller.Policies
	a.Input, a.Tokens, a.Shares = in, tokens, r.directory()
	a.Context = &whole.arrival
	if r.Explain && len(call.Raw.Header[headerExplainAsk]) > 0 {
		a.Explain = true
		call.Judgements = new(judgements)
	}
	if said, _ := call.Judgements.(*judgements); a.Soft || said != nil {
		a.Decided = func(j keyengine.AuthDecision) {
			r.decided(call, j)
			if said != nil && j.Account == call.Caller.Account { // what another account's policies say is for that account
				said.add(j)
			}
		}
	}
	return a
}

// askerFor is a caller as decisions need it.
func (r *callers) askerFor(caller *identity.Caller) *keyengine.AuthRequest {
	a := r.asks
	a.Who, a.Policies, a.Shares = &caller.Who, &caller.Policies, r.directory()
	return &a
}

// commonAsker is what the askers of all calls have in common.
func (r *callers) commonAsker() keyengine.AuthRequest {
	a := keyengine.AuthRequest{Soft: r.Soft}
	if r.GrantDelay != nil || r.Replication != nil {
		a.Unseen = r.unseen
	}
	if r.Replication != nil {
		a.UnseenAlias = r.unseenAlias
	}
	return a
}

// identify is keyengine.Identify by the identity file in force.
func (r *callers) identify(principal string) (id string, ok bool) {
	return r.directory().Identify(r.Place.Partition, principal)
}

// unseen reports whether a grant of an age, in ms, does not count yet without its token.
func (r *callers) unseen(grant keyengine.GrantRef, age int64) bool {
	if r.GrantDelay != nil {
		return age < r.GrantDelay.Milliseconds()
	}
	lag := r.Replication.Now().Lag
	if age >= lag.Grants.Longest().Milliseconds() { // as almost every grant is: no need to draw its delay
		return false
	}
	return age < lag.GrantDelay(r.Place.Region, grant.Key.KeyID, grant.ID).Milliseconds()
}

// unseenAlias reports whether callers do not see yet that an alias was made or moved, so many ms ago.
func (r *callers) unseenAlias(account, name string, age int64) bool {
	lag := r.Replication.Now().Lag
	return age < lag.Aliases.Longest().Milliseconds() && age < lag.AliasDelay(r.Place.Region, account, name).Milliseconds()
}

// decided says in the log what would have been denied.
func (r *callers) decided(call *kmsapi.Call, j keyengine.AuthDecision) {
	if j.Soft {
		r.Logger.Warn("authorization is soft: a call goes on that would have been denied",
			"request", call.RequestID, "principal", j.Principal, "action", j.Action, "resource", j.Resource, "why", j.Message)
	}
}

// askerOf is the asker of a call that is being answered.
func (r *callers) askerOf(call *kmsapi.Call) *keyengine.AuthRequest {
	if a, ok := call.Asker.(*keyengine.AuthRequest); ok {
		return a
	}
	return r.asker(call, nil, nil)
}

// directory returns the identity file in force; nil without one.
func (r *callers) directory() *identity.Directory {
	if r.Directory == nil {
		return nil
	}
	return r.Directory()
}

// arrival answers for the condition keys about how a call came.
type arrival struct {
	r      *callers
	call   *kmsapi.Call
	caller *identity.Caller
	in     kmsapi.Input
	vouch  sync.Once
	pcrs   map[uint64][]byte // that the request's attestation document vouches for
}

var _ policy.Context = (*arrival)(nil)

// Lookup implements policy.Context.
func (a *arrival) Lookup(key string) []string {
	switch key {
	case "aws:sourceip":
		return some(a.call.SourceIP)
	case "aws:useragent":
		return some(a.call.UserAgent)
	case "aws:securetransport": // as always at AWS, whose KMS has no plain HTTP
		return some("true")
	case "aws:viaawsservice":
		return some("false")
	case "aws:sourceidentity":
		return some(a.caller.SourceIdentity)
	case "aws:sourcearn":
		return a.forCustomer(a.call.SourceARN)
	case "aws:sourceaccount":
		return a.forCustomer(a.call.SourceAccount)
	case "sts:rolesessionname":
		return some(a.caller.SessionName)
	}
	if register, ok := strings.CutPrefix(key, "kms:recipientattestation:"); ok {
		return some(a.attested(register))
	}
	return nil
}

// forCustomer returns a header in which a service describes the customer that it calls for. Only a service may send it.
func (a *arrival) forCustomer(header string) []string {
	if a.caller == nil || !a.caller.IsService() {
		return nil
	}
	return some(header)
}

func some(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

// attested is a value of the request's attestation document, if that can be trusted. That is found out once, however often
// policies ask.
func (a *arrival) attested(register string) string {
	a.vouch.Do(func() {
		in := kmsapi.Member[*kmsapi.RecipientInfo](a.in, "Recipient")
		if in == nil || a.r.Attestation.Len() == 0 {
			return
		}
		if d, err := attestation.Parse(in.AttestationDocument); err == nil && d.Verify(a.r.Attestation, a.r.Wall()) == nil {
			a.pcrs = d.PCRs
		}
	})
	for i, value := range a.pcrs {
		if register == "pcr"+strconv.FormatUint(i, 10) || register == "imagesha384" && i == 0 {
			return hex.EncodeToString(value)
		}
	}
	return ""
}

package replication

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// consentTimeout limits how long ReplicateKey or UpdatePrimaryRegion waits for the destination
// Region's approval.
const consentTimeout = time.Second

// requestConsent asks Region dst whether it would create a replica or become the primary. It
// implements [Relay.Consent] while replication is running.
func (s *session) requestConsent(ctx context.Context, dst string, p ConsentRequest) (agreed bool, fault *kmsapi.Error) {
	p.From = s.config.Place.Region
	body := ConsentBody{Nonce: newNonce(), Pre: p}
	requestCtx, cancel := context.WithTimeout(ctx, consentTimeout)
	defer cancel()
	a, _, err := s.request(requestCtx, dst, KindPre, canonical.Marshal(&body), nil)
	if err != nil {
		s.log.Info("consent request failed; the peer will check when the key record arrives", "from", dst, "operation", p.Operation, "key", p.KeyID, "err", err)
		return false, nil
	}
	switch {
	case a.Code == CodeRefused && len(p.Init.Caller) > 0 && s.level(dst) < keyengine.Level2:
		p.Init.Caller = nil // an older Region authorizes by ARN only; retry without the full identity
		return s.requestConsent(ctx, dst, p)
	// The peer cannot decode the request, perhaps because it is older, and would reject the key
	// record too.
	case a.Code == CodeRefused:
		return false, kmsapi.Errorf(kmsapi.KMSInternalException, "Region %s could not process the %s request: %s. Retry when both Regions run the same version.", dst, p.Operation, a.Reason)
	case a.Code != CodeConsent || a.FaultCode == "":
		return a.Code == CodeConsent, nil
	}
	return false, &kmsapi.Error{Code: a.FaultCode, Message: a.Reason}
}

// serveConsent responds to a peer that asks whether this Region would create a replica or become
// the primary.
func (s *session) serveConsent(ctx context.Context, src string, b *ConsentBody) *AnswerBody {
	if b.Pre.From != src {
		return rejection("consent request names a Region other than its sender")
	}
	a := &AnswerBody{Code: CodeConsent}
	if f := s.config.Region.Precheck(ctx, b.Pre); f != nil {
		a.FaultCode, a.Reason = f.Code, truncate(f.Message)
	}
	return a
}

// ConsentNeeded reports whether received key record r asks region to create a replica or to become
// the primary, and returns the request that region must authorize. It returns false for a stale
// record, and if region has already agreed to this attempt to make it the primary.
func ConsentNeeded(region string, l *family.MemberState, r *family.Record) (p ConsentRequest, needed bool) {
	p = ConsentRequest{
		Partition: r.Partition, Account: r.Account, KeyID: r.KeyID, From: r.Primary,
		Spec: r.Spec, Usage: r.Usage, Origin: r.Origin, Arrived: true,
	}
	if !l.Shared.Version.Less(r.Version) {
		return p, false
	}
	if h := r.Handoff; h != nil && h.To == region && l.Live() {
		p.Operation, p.Init = PreUpdatePrimary, family.Init{By: h.By, Caller: h.Caller}
		return p, !l.Updating || l.Ready != h.Attempt
	}
	for i := range r.Members {
		m := &r.Members[i]
		if m.Region != region || m.Gone || l.Live() || !l.Inc.Less(m.Inc) {
			continue
		}
		p.Operation = PreReplicate
		if m.Init != nil {
			p.Init = *m.Init
		}
		return p, true
	}
	return p, false
}

// truncate limits s to maxText bytes without splitting a UTF-8 character.
func truncate(s string) string {
	if len(s) <= maxText {
		return s
	}
	cut := 0
	for i := range s {
		if i > maxText {
			break
		}
		cut = i
	}
	return s[:cut]
}

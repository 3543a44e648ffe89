package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/internal/tuning"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/relay"
)

// handle is the bus [Handler] for requests from peers. An invalid request from a known Region gets
// a rejection, which helps diagnose misconfiguration. A request from an unknown or paused Region
// gets no response.
func (s *session) handle(ctx context.Context, src string, kind Kind, raw []byte) (response []byte) {
	defer func() {
		if p := recover(); p != nil { // drop only this request; the peer will retry
			s.log.Error("panic while handling a replication request", "from", src, "kind", kind, panics.Details(p))
			response = nil
		}
	}()
	if s.peers()[src] == nil {
		s.recordInvalid(src, kind, raw, fmt.Errorf("%w: unknown Region", errForged))
		return nil
	}
	if s.paused(src) { // replication with that peer is paused
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tuning.Min(tuning.Overrides.ProposeTimeout, proposeTimeout))
	defer cancel()
	ctx, span := s.startReceiveSpan(ctx, src, kind)
	defer span.End(nil)
	life := s.config.Region.Life()
	body, encryptedMaterial := s.verifyAndServe(ctx, src, kind, raw)
	if s.config.Region.Life() != life { // the response could describe either life
		body, encryptedMaterial = &ResponseBody{Code: CodeRetry}, nil
	}
	span.SetInt("meridian.answer", int64(body.Code))
	body.Request = requestHash(raw) // binds the signed response to this request
	response = s.envelope(src, life, kindResponse, canonical.Marshal(body), encryptedMaterial)
	if len(response) > MaxEnvelope {
		body = rejection("response exceeds the envelope size limit")
		body.Request = requestHash(raw)
		response = s.envelope(src, life, kindResponse, canonical.Marshal(body), nil /* no key material */)
	}
	return response
}

func rejection(reason string) *ResponseBody {
	return &ResponseBody{Code: CodeRejected, Reason: truncate.Bytes(reason, maxText, "")}
}

// verifyAndServe authenticates a request, serves it and returns the response.
func (s *session) verifyAndServe(ctx context.Context, src string, kind Kind, raw []byte) (*ResponseBody, *Sealed) {
	e, err := DecodeEnvelope(raw)
	if err == nil {
		err = s.verifyEnvelope(e, src, kind)
	}
	if err != nil {
		s.recordInvalid(src, kind, raw, err)
		return rejection(err.Error()), nil
	}
	a, sealed, err := s.serve(ctx, e)
	if err == nil {
		s.counters.received.Add(1)
	}
	return s.responseFor(src, kind, raw, a, sealed, err)
}

// responseFor returns response b if err is nil. Otherwise it returns a rejection for a stale,
// forged or malformed request, and CodeRetry for any other error.
func (s *session) responseFor(
	src string, kind Kind, raw []byte, b *ResponseBody, sealed *Sealed, err error,
) (*ResponseBody, *Sealed) {
	switch {
	case err == nil:
		return b, sealed
	case errors.Is(err, errStaleLife):
		return rejection(err.Error()), nil
	case isPoison(err):
		err = s.withUpgradeHint(src, err)
		s.recordInvalid(src, kind, raw, err)
		return rejection(err.Error()), nil
	default:
		s.log.Info("replication request failed; the peer will retry", "from", src, "kind", kind, "err", err)
		return &ResponseBody{Code: CodeRetry}, nil
	}
}

var (
	// errMalformed marks a message body that cannot be decoded or fails validation.
	errMalformed = errors.New("malformed")
	// errStaleLife marks a message that was sent before its Region lost part of its log.
	errStaleLife = errors.New("stale message")
)

// isPoison reports whether err means that a message can never be applied, because this package or
// the key engine found it forged or malformed.
func isPoison(err error) bool {
	var f *kmsapi.Error
	return errors.Is(err, errMalformed) || errors.Is(err, errForged) ||
		(errors.As(err, &f) && f.Code == kmsapi.ValidationException)
}

// withUpgradeHint adds an upgrade hint to err if peer src has a higher feature level than this
// binary supports, which may be why its message is unreadable. The peer resends the message until
// this Region is upgraded.
func (s *session) withUpgradeHint(src string, err error) error {
	if _, level := s.link(src).last(); level > keyengine.FeatureLevel {
		return fmt.Errorf("%w (Region %s is at feature level %d, but Region %s supports only %d and must be upgraded)",
			err, src, level, s.config.Place.Region, keyengine.FeatureLevel)
	}
	return err
}

// decodeRequest calls DecodeBody and wraps any error in errMalformed.
func decodeRequest[T any, P body[T]](b []byte) (*T, error) {
	v, err := DecodeBody[T, P](b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, err)
	}
	return v, nil
}

// serve serves an authenticated request. Anti-entropy requests, and requests to approve a new
// replica or primary, are handled directly; all others go through the replication state machine.
//
// A request from an earlier life of its sender is rejected, because the sender may no longer have the state behind it.
func (s *session) serve(ctx context.Context, e *Envelope) (*ResponseBody, *Sealed, error) {
	var latestLife uint64 // the sender's, as far as this Region's log knows
	s.config.Region.View(func(v *keyengine.View) { latestLife = v.Peer(e.Src) })
	// Heartbeats are exempt, because the response is how a restored peer learns that it is out of date.
	isHeartbeat := e.Kind == KindProbe
	if e.SrcLife < latestLife && !isHeartbeat {
		return nil, nil, fmt.Errorf("%w: sent in life %d, but the sender reached life %d (a later recovery epoch)",
			errStaleLife, e.SrcLife, latestLife)
	}
	switch e.Kind {
	case KindDigest, KindPrecheck:
		a, err := s.serveDirectly(ctx, e)
		return a, nil, err
	case KindBatch:
		a, err := s.serveBatch(ctx, e)
		return a, nil, err
	}
	m, a, err := s.decodeMessage(ctx, e)
	if m == nil { // decoding alone produced the response or an error
		return a, nil, err
	}
	response, unregister := s.pending.register(m)
	defer unregister()
	s.inbox.put(m)
	return s.await(ctx, m, response)
}

// decodeMessage converts an authenticated request to a message for the state machine. If m is nil,
// the request failed with err or must be answered with a.
func (s *session) decodeMessage(ctx context.Context, e *Envelope) (m *relay.Message, a *ResponseBody, err error) {
	m = &relay.Message{From: e.Src, To: e.Dst, Life: e.SrcLife}
	switch e.Kind {
	case KindProbe:
		err = s.decodeProbe(e, m)
	case KindRecord:
		err = s.decodeRecord(ctx, e, m)
	case KindStatus:
		err = s.decodeStatus(ctx, e, m)
	case KindQuery:
		err = s.decodeRecoveryQuery(e, m)
	default:
		err = fmt.Errorf("%w: unknown kind", errMalformed)
	}
	if errors.Is(err, errCannotOpen) {
		a = &ResponseBody{Code: CodeReseal}
		a.Key, err = s.announcement(e.Src, relay.Probe{})
		return nil, a, err
	}
	if err != nil {
		return nil, nil, err
	}
	return m, nil, nil
}

// await waits for the state machine's response to message m and converts it to wire format.
func (s *session) await(
	ctx context.Context, m *relay.Message, response <-chan *relay.Response,
) (*ResponseBody, *Sealed, error) {
	select {
	case a := <-response:
		return s.encodeResponse(m, a)
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	case <-s.ctx.Done():
		return nil, nil, s.ctx.Err()
	}
}

func (s *session) serveDirectly(ctx context.Context, e *Envelope) (*ResponseBody, error) {
	// The state machine does not see these requests, but must still learn the sender's life.
	seen := relay.PeerSeen{From: e.Src, Life: e.SrcLife}
	if e.Kind == KindDigest {
		b, err := decodeRequest[DigestBody](e.Body)
		if err != nil {
			return nil, err
		}
		if b.CallBack != "" { // the sender need not be a leader, and has no use for the link
			return s.callBack(ctx, e.Src, b.CallBack), nil
		}
		s.inbox.put(seen)
		return s.serveDigest(e.Src, b), nil
	}

	s.inbox.put(seen)
	b, err := decodeRequest[PrecheckBody](e.Body)
	if err != nil {
		return nil, err
	}
	return s.servePrecheck(ctx, e.Src, b), nil
}

func (s *session) decodeProbe(e *Envelope, m *relay.Message) error {
	b, err := decodeRequest[KeyBody](e.Body)
	if err != nil {
		return err
	}
	s.link(e.Src).update(b, e.SrcLife, false)
	s.recordHead(e.Src, b)
	m.Body = relay.Probe{Seen: b.LifeSeen, Level: b.Level}
	return nil
}

func (s *session) decodeRecord(ctx context.Context, e *Envelope, m *relay.Message) error {
	b, err := decodeRequest[RecordBody](e.Body)
	if err != nil {
		return err
	}
	m.Ref = keyengine.Ref{Account: b.Record.Account, KeyID: b.Record.KeyID}
	m.Announcement = b.Announcement
	m.Body, m.Rewrapped, err = s.unpack(ctx, e, b)
	return err
}

func (s *session) decodeStatus(ctx context.Context, e *Envelope, m *relay.Message) error {
	b, err := decodeRequest[StatusBody](e.Body)
	if err != nil {
		return err
	}
	if b.Status.From != e.Src || b.Partition != s.config.Place.Partition {
		return fmt.Errorf("%w: replication status report belongs to another Region or partition", errForged)
	}
	m.Ref = keyengine.Ref{Account: b.Account, KeyID: b.KeyID}
	status := &family.ReceiveStatus{Status: b.Status}
	m.Body = status
	// Only the primary salvages key material from a status.
	if l := s.local(m.Ref); l.Record.Primary == s.config.Place.Region {
		received, err := s.open(ctx, e, &l.Record, b.Status.Applied, l.Held)
		if err != nil {
			return err
		}
		status.Materials, m.Rewrapped = received.ids(), received
	}
	return nil
}

func (s *session) decodeRecoveryQuery(e *Envelope, m *relay.Message) error {
	b, err := decodeRequest[RecoveryQueryBody](e.Body)
	if err != nil {
		return err
	}
	m.Ref = keyengine.Ref{Account: b.Account, KeyID: b.KeyID}
	m.Body = relay.RecoveryQuery{Applied: b.Applied, Held: b.Held}
	return nil
}

// encodeResponse converts the replication state machine's response to a peer's request to wire format.
// Any key material in it is returned separately, in sealed, encrypted to the peer.
func (s *session) encodeResponse(
	request *relay.Message, resp *relay.Response,
) (out *ResponseBody, sealed *Sealed, err error) {
	switch resp.Code {
	case relay.Retry: // the peer should send the request again
		return &ResponseBody{Code: CodeRetry}, nil, nil
	case relay.Rejected:
		return nil, nil, fmt.Errorf("%w: %s", errMalformed, resp.Reason)
	}
	if _, ok := request.Body.(relay.Probe); ok { // a heartbeat's response announces this Region's HPKE public key
		key, err := s.announcement(request.From, resp.Probe)
		return &ResponseBody{Code: CodeProbe, Key: key}, nil, err
	}
	// After a restore, a key can list material whose bytes were crypto-shredded. Report it as lacking too,
	// so that a peer that is recovering lost data does not wait for this Region to send it.
	shredded := s.unstored(request.Ref, resp.Held)
	out = &ResponseBody{
		Code:          CodeOK,
		Version:       resp.Version,
		Incarnation:   resp.Incarnation,
		StatusVersion: resp.StatusVersion,
		Missing:       append(shredded, resp.Missing...),
		Held:          resp.Held,  // for a recovering peer: key material that it is missing
		Lives:         resp.Lives, // for a recovering peer: the Regions' lives
	}
	if r := resp.Record; r != nil { // the peer needs this Region's key record
		out.Code, out.Record = CodeNewer, s.recordBody(r)
		materialIDs := r.Materials
		sealed, err = s.seal(request.From, &r.Record, r.Record.Version, materialIDs)
		// Without the peer's public key, send the record alone. The peer will report the missing material.
		if errors.Is(err, errNoKey) {
			err = nil
		}
	}
	return out, sealed, err
}

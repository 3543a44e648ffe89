package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Limits of a batch, which packs several messages into one envelope to amortize signatures, bus
// requests and goroutine switches. The receiver processes each part independently.

const (
	maxParts = 64
	maxBatch = MaxEnvelope / 2 // approximate size in bytes; parts that do not fit are sent separately
)

// Item is one message in a batch: the fields of an [Envelope] that differ between messages.
type Item struct {
	_      struct{} `cbor:",toarray"`
	Kind   Kind
	Body   []byte
	Sealed *Sealed
}

// BatchBody is the body of a KindBatch envelope. It needs no nonce, because each part has one.
type BatchBody struct {
	Parts []Item `cbor:"1,keyasint"`
}

func (b *BatchBody) validate() error {
	return validateParts(b.Parts, KindRecord, KindStatus, KindQuery)
}

func validateParts(parts []Item, kinds ...Kind) error {
	if err := checkBounds(len(parts) > 0, len(parts) <= maxParts); err != nil {
		return err
	}
	for _, p := range parts {
		if !slices.Contains(kinds, p.Kind) {
			return errBounds
		}
		if err := p.Sealed.validate(); err != nil {
			return err
		}
	}
	return nil
}

func (item *Item) size() int {
	size := len(item.Body)
	if item.Sealed != nil {
		size += len(item.Sealed.Enc)
		for _, b := range item.Sealed.Boxes {
			size += len(b.ID) + len(b.Ciphertext)
		}
	}
	return size
}

// batches groups messages by destination, one group per envelope. Only messages about a key are
// batched. A traced message is sent alone, because an envelope carries a single trace context.
func (s *session) batches(messages []*relay.Message) (out [][]*relay.Message) {
	open := make(map[string]int) // by peer: index in out of its open batch
	for _, m := range messages {
		at, seen := open[m.To]
		alone := m.Ref.KeyID == "" || s.isTraced(m)
		switch {
		case alone:
			out = append(out, []*relay.Message{m})
		case seen && len(out[at]) < maxParts:
			out[at] = append(out[at], m)
		default:
			open[m.To] = len(out)
			out = append(out, []*relay.Message{m})
		}
	}
	return out
}

// isTraced reports whether the key that m concerns has an active trace.
func (s *session) isTraced(m *relay.Message) bool {
	return s.config.Tracer != nil && s.traces.lookup(time.Now(), m.Ref.KeyID) != ""
}

// sendBatch sends messages to one peer in a single envelope and reports each outcome to the state
// machine. A message that does not fit, or whose key material the peer cannot decrypt, is sent
// separately.
func (s *session) sendBatch(messages []*relay.Message) {
	if len(messages) == 1 {
		s.send(messages[0])
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, messages[0].Timeout)
	defer cancel()

	var batch BatchBody
	var sent []*relay.Message
	size := 0
	for _, m := range messages {
		kind, body, sealed, err := s.encodeMessage(m)
		part := Item{Kind: kind, Body: body, Sealed: sealed}
		if err != nil || size+part.size() > maxBatch {
			s.spawn(func() { s.send(m) })
			continue
		}
		size += part.size()
		batch.Parts = append(batch.Parts, part)
		sent = append(sent, m)
	}
	if len(sent) == 0 {
		return
	}

	sentMillis := s.config.Region.Now()
	to, life := sent[0].To, sent[0].Life // the messages of one step of the state machine share a life
	batchResp, envelope, batchErr := s.request(ctx, to, life, KindBatch, canonical.Marshal(&batch), nil)

	outcomes := make([]relay.Event, 0, len(sent))
	for i, m := range sent {
		var response *relay.Response
		err := batchErr // a failed request fails every part
		if batchErr == nil {
			response, err = s.handlePartResponse(ctx, batch.Parts[i].Kind, i, len(sent), batchResp, envelope)
		}
		if errors.Is(err, errCannotOpen) {
			s.spawn(func() { s.send(m) })
			continue
		}
		const batched = true
		s.noteAttempt(m, sentMillis, batched, response, err)
		outcomes = append(outcomes, s.outcome(m, response, err))
	}
	s.inbox.put(outcomes...)
}

// handlePartResponse extracts the response to message i from a batch's response. If the peer could
// not decrypt that message's key material, it stores the peer's current HPKE public key (sealing
// key) and returns errCannotOpen.
func (s *session) handlePartResponse(
	ctx context.Context, kind Kind, i, parts int, b *ResponseBody, e *Envelope,
) (*relay.Response, error) {
	switch {
	case b.Code == CodeRetry, b.Code == CodeRejected: // applies to the whole batch
		return s.handleResponse(ctx, kind, b, e)
	case b.Code != CodeBatch || len(b.Parts) != parts:
		return nil, fmt.Errorf("invalid response to a batch of %d replication messages: "+
			"got response code %d with %d results, want one result per message", parts, b.Code, len(b.Parts))
	}
	part := b.Parts[i]
	own, err := DecodeBody[ResponseBody](part.Body)
	if err != nil {
		return nil, err
	}
	if own.Code == CodeReseal {
		s.link(e.Src).update(own.Key, e.SrcLife, true)
		return nil, errCannotOpen
	}
	return s.handleResponse(ctx, kind, own, e.withPart(part))
}

// withPart returns a copy of batch envelope e that contains only part item.
func (e *Envelope) withPart(item Item) *Envelope {
	alone := *e
	alone.Kind = item.Kind
	alone.Body = item.Body
	alone.Sealed = item.Sealed
	return &alone
}

// serveBatch serves a batch request. It queues all parts for the state machine together, so that
// their proposals can share a group commit, and returns one response per part.
func (s *session) serveBatch(ctx context.Context, e *Envelope) (*ResponseBody, error) {
	b, err := decodeRequest[BatchBody](e.Body)
	if err != nil {
		return nil, err
	}
	type partState struct {
		message  *relay.Message // nil if decoding alone produced resp or err
		response <-chan *relay.Response
		resp     *ResponseBody
		err      error
	}
	parts := make([]partState, len(b.Parts))
	var events []relay.Event
	for i := range parts {
		p := &parts[i]
		p.message, p.resp, p.err = s.decodeMessage(ctx, e.withPart(b.Parts[i]))
		if p.message != nil {
			var unregister func()
			p.response, unregister = s.pending.register(p.message)
			defer unregister()
			events = append(events, p.message)
		}
	}
	s.inbox.put(events...)

	out := &ResponseBody{Code: CodeBatch}
	size := 0
	for i, p := range parts {
		var sealed *Sealed // the response's encrypted key material
		if p.message != nil {
			p.resp, sealed, p.err = s.await(ctx, p.message, p.response)
		}
		// If the part failed, its response is a rejection or a request to retry.
		request := b.Parts[i]
		resp, sealed := s.responseFor(e.Src, request.Kind, request.Body, p.resp, sealed, p.err)
		part := Item{Kind: kindResponse, Body: canonical.Marshal(resp), Sealed: sealed}
		// If the response does not fit, the peer must send the part again. The first one is always included,
		// so that every batch makes progress.
		if size > 0 && size+part.size() > maxBatch {
			part.Body, part.Sealed = canonical.Marshal(&ResponseBody{Code: CodeRetry}), nil
		}
		size += part.size()
		out.Parts = append(out.Parts, part)
	}
	return out, nil
}

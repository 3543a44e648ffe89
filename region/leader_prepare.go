package region

import (
	"context"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A preparation is the work that a write needs before its command can be decided, such as generating key material or
// testing an external key manager. It is too slow for the proposer's goroutine, so it rests on an earlier state than
// the command meets. Every handler whose command depends on the state must use one; see [proposePrepared].
type preparation[Input comparable] struct {
	// read returns all that prepare needs to know of the state, or else the error with which the key engine rejects
	// the command. It also runs on the proposer's goroutine, so it must not block or have side effects.
	read func(*keyengine.View, keyengine.Facts) (Input, error)
	// prepare returns the complete command, and the wrapped key material that it names.
	prepare func(Input) (keyengine.Command, []eventlog.Secret, error)
}

// A precondition returns an error unless a command may be decided on the given state.
type precondition func(*keyengine.View, keyengine.Facts) error

// proposePrepared prepares a client's command and commits it. unprepared is the command without what steps add to it.
//
// The proposer repeats steps.read at the command's place in the log, and decides the command only if it was prepared
// for that result. Otherwise the request gets the rejection that holds there, or errStateChanged.
//
// Nothing is prepared for a request that the state rejects, or for the retry of a committed one. Both still pass
// through the proposer, which confirms its leadership, and replays the stored response to a retry.
func proposePrepared[Reply any, Input comparable](
	ctx context.Context, w *writer, p *proposer, call *kmsapi.Call,
	unprepared keyengine.Command, steps preparation[Input],
) (*Reply, error) {
	input, rejection := runRead(w.state, call, (*state).snapshot, steps.read)
	replays := !w.past && w.isCommitted(call, unprepared) // an earlier state has no proposer to replay a response
	prepared := rejection == nil && !replays

	pr := &proposal{command: unprepared}
	if prepared {
		var err error
		pr.command, pr.secrets, err = steps.prepare(input)
		if err != nil {
			return nil, err
		}
	}
	pr.precondition = func(v *keyengine.View, f keyengine.Facts) error {
		current, err := steps.read(v, f)
		if err != nil {
			return err
		}
		if !prepared || current != input {
			return errStateChanged
		}
		return nil
	}

	reply, _, err := proposeWithSeq[Reply](ctx, w, p, call, pr)
	return reply, err
}

// trialOf returns a [preparation]'s read function that only tests whether the key engine accepts c.
func trialOf(c keyengine.Command) func(*keyengine.View, keyengine.Facts) (struct{}, error) {
	return func(v *keyengine.View, f keyengine.Facts) (struct{}, error) {
		_, err := keyengine.Decide(v, f, c)
		return struct{}{}, err
	}
}

// placeholderMaterial stands in for key material or a credential in a trial, because the engine rejects a zero ID.
var placeholderMaterial = keyengine.NewMaterial{ID: [32]byte{1}}

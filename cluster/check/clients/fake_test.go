package clients

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// fakeService is a sequential, single-Region KMS model that generates linearizable histories.
type fakeService struct {
	rng   *rand.Rand
	now   int64 // linearization point of the latest request
	keys  map[string]*fakeKey
	alias map[string]string
	grant map[string]string // grant ID to key ID
	h     history.History
}

const (
	stateEnabled  = "Enabled"
	stateDisabled = "Disabled"
	statePending  = "PendingDeletion"
)

type fakeKey struct{ state, text, material string }

func newFakeService(seed uint64) *fakeService {
	return &fakeService{
		rng: rand.New(rand.NewPCG(seed, 1)), keys: map[string]*fakeKey{}, alias: map[string]string{}, grant: map[string]string{},
		h: history.History{Header: history.Header{Format: history.Format}},
	}
}

// fill generates a history of n random requests, a few of which have an unknown outcome.
func (s *fakeService) fill(n int) *history.History {
	for i := range 5 {
		s.call(&history.Entry{Operation: "CreateKey", Request: history.Request{Description: fmt.Sprint("first ", i)}})
	}
	ops := []string{
		"DescribeKey", "DescribeKey", "EnableKey", "EnableKey", "DisableKey", "ScheduleKeyDeletion", "CancelKeyDeletion", "UpdateKeyDescription",
		"UpdateKeyDescription", "RotateKeyOnDemand", "GenerateDataKey", "Encrypt", "CreateAlias", "UpdateAlias", "DeleteAlias",
		"ListAliases", "CreateGrant", "RevokeGrant", "ListGrants",
	}
	for i := len(s.h.Entries); i < n; i++ {
		key := fmt.Sprint("key-", s.rng.IntN(5))
		e := &history.Entry{Operation: ops[s.rng.IntN(len(ops))], Request: history.Request{Key: key, Description: fmt.Sprint("text ", i)}}
		switch e.Operation {
		case "CreateAlias", "UpdateAlias", "DeleteAlias":
			e.Request = history.Request{Alias: fmt.Sprint("alias/", s.rng.IntN(3)), Target: key}
		case "RevokeGrant":
			e.Request.Grant = fmt.Sprint("grant-", s.rng.IntN(max(1, i/20)))
		case "ListAliases":
			e.Request = history.Request{}
		}
		if op, _ := kmsapi.Lookup(e.Operation); op.ReadOnly() {
			e.Level = "strong"
		}
		s.call(e)
	}
	slices.SortStableFunc(s.h.Entries, func(x, y history.Entry) int { return cmp.Compare(x.End, y.End) })
	return &s.h
}

// call executes and records a request, with random start and end times around its linearization
// point so that requests overlap.
func (s *fakeService) call(e *history.Entry) {
	s.now += 100
	n := len(s.h.Entries)
	e.Client, e.Region = fmt.Sprint("c", n%6), "us-east-1"
	e.Start, e.End = max(0, s.now-int64(s.rng.IntN(250))), s.now+int64(s.rng.IntN(250))
	e.Outcome = history.OK
	lost := s.rng.IntN(40) == 0 && e.Level == "" && e.Operation != "CreateKey" && e.Operation != "CreateGrant"
	if lost && s.rng.IntN(2) == 0 {
		e.Outcome = history.Unknown // the request was lost before it took effect
		s.h.Entries = append(s.h.Entries, *e)
		return
	}
	if code := s.do(n, e); code != "" {
		e.Outcome, e.Code = history.Rejected, code
	}
	if lost {
		e.Outcome, e.Code, e.Response = history.Unknown, "", history.Response{}
	}
	s.h.Entries = append(s.h.Entries, *e)
}

// do applies a request to the model and returns its error code, or "" on success.
func (s *fakeService) do(n int, e *history.Entry) string {
	switch e.Operation {
	case "CreateKey":
		id := fmt.Sprint("key-", len(s.keys))
		s.keys[id] = &fakeKey{state: stateEnabled, text: e.Request.Description, material: fmt.Sprint("m", n)}
		e.Response = history.Response{Key: id, State: stateEnabled, Description: e.Request.Description, Material: s.keys[id].material}
	case "CreateGrant":
		if code := s.doKey(n, e, s.keys[e.Request.Key]); code != "" {
			return code
		}
		e.Response.Grant = fmt.Sprint("grant-", len(s.grant))
		s.grant[e.Response.Grant] = e.Request.Key
	case "RevokeGrant":
		if s.grant[e.Request.Grant] != e.Request.Key {
			return kmsapi.NotFoundException
		}
		s.grant[e.Request.Grant] = ""
	case "ListGrants":
		for id, key := range s.grant {
			if key == e.Request.Key {
				e.Response.Grants = append(e.Response.Grants, id)
			}
		}
	case "CreateAlias", "UpdateAlias", "DeleteAlias", "ListAliases":
		return s.doAlias(e)
	default:
		return s.doKey(n, e, s.keys[e.Request.Key])
	}
	return ""
}

func (s *fakeService) doAlias(e *history.Entry) string {
	_, found := s.alias[e.Request.Alias]
	switch {
	case e.Operation == "ListAliases":
		e.Response.Aliases = map[string]string{}
		maps.Copy(e.Response.Aliases, s.alias)
	case e.Operation != "DeleteAlias" && s.keys[e.Request.Target].state == statePending:
		return kmsapi.KMSInvalidStateException
	case e.Operation == "CreateAlias" && found:
		return kmsapi.AlreadyExistsException
	case e.Operation != "CreateAlias" && !found:
		return kmsapi.NotFoundException
	case e.Operation == "DeleteAlias":
		delete(s.alias, e.Request.Alias)
	default:
		s.alias[e.Request.Alias] = e.Request.Target
	}
	return ""
}

func (s *fakeService) doKey(n int, e *history.Entry, k *fakeKey) string {
	pending := k.state == statePending
	e.Response.Key = e.Request.Key
	switch e.Operation {
	case "DescribeKey":
		e.Response = history.Response{Key: e.Request.Key, State: k.state, Description: k.text, Material: k.material}
		return ""
	case "CancelKeyDeletion":
		if !pending {
			return kmsapi.KMSInvalidStateException
		}
		k.state = stateDisabled
		return ""
	}
	if pending {
		return kmsapi.KMSInvalidStateException
	}
	switch e.Operation {
	case "EnableKey":
		k.state = stateEnabled
	case "DisableKey":
		k.state = stateDisabled
	case "ScheduleKeyDeletion":
		k.state = statePending
	case "UpdateKeyDescription":
		k.text = e.Request.Description
	default:
		if k.state == stateDisabled {
			return kmsapi.DisabledException
		}
		if e.Operation == "RotateKeyOnDemand" {
			k.material = fmt.Sprint("m", n)
		} else if e.Operation == "GenerateDataKey" {
			e.Response.Material = k.material
		}
	}
	return ""
}

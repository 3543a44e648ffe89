package history

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// AtStart is the client name of the entries in [History.Stored] that hold a key's starting state.
const AtStart = "at start"

// AddStored records the stored state of keys. read says who read them, where and when.
func (r *Recorder) AddStored(read Entry, keys []storedkey.Key) {
	if read.Client == AtStart {
		r.indexStart(&read)
	}
	policies := map[string]string{} // from the text to its recorded value, which is slow to compute
	for _, key := range keys {
		e := read
		e.Account = omitIfEqual(key.Account, DefaultAccount)
		e.Operation = "DescribeKey"
		e.Outcome = OK
		e.Details = &key.Details

		all := mergeResponses(key.Responses)
		policy := all.text("Policy")
		delete(all, "Policy")
		if policies[policy] == "" {
			policies[policy] = r.digest.ofPolicy(policy)
		}

		e.Response = r.digest.response(&e, fields{}, all)
		e.Response.Policy = policies[policy]
		e.Response.Permissions = permissionsOf(policy, e.Response.Policy)
		e.Response.Tags = all.tags()
		if all["KeyRotationEnabled"] != nil {
			e.Response.Rotation = all.rotation()
		}
		r.AddMark(Mark{Text: "stored state", At: e.End, Stored: &e})
	}
}

// mergeResponses returns the fields of all responses. The result is truncated if any of them is.
func mergeResponses(responses []json.RawMessage) fields {
	all := fields{}
	truncated := false
	for _, text := range responses {
		response := parse(text)
		truncated = truncated || response.flag("Truncated")
		maps.Copy(all, response)
	}
	all["Truncated"] = truncated
	return all
}

// addStored adds the stored state on a line of a history file.
func (h *History) addStored(e Entry, line int) error {
	if err := e.validate(); err != nil {
		return err
	}
	if e.Details == nil || e.Response.Key == "" || e.Outcome != OK {
		return errors.New(`a stored state requires "details", the outcome "ok", and a key in "answer"`)
	}
	e.Line = line
	h.Stored = append(h.Stored, e)
	return nil
}

// setRetiredGrant names the key and the grant that a RetireGrant identified by a token, which only nodes can open.
func (req *Request) setRetiredGrant(response http.Header) {
	keyARN, grant, found := strings.Cut(response.Get("X-Meridian-Retired-Grant"), " ")
	if !found {
		return
	}
	req.Key, _ = parseKeyRef(keyARN)
	req.SentID = keyARN
	req.Grant = grant
}

package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// seedKey creates a key with a caller-chosen ID and, optionally, caller-chosen key material.
func (a *adminAPI) seedKey(w http.ResponseWriter, r *http.Request) {
	var req adminapi.SeedKey
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the request to create a key from a seed file: %w", err))
		return
	}
	defer clear(req.Material)
	var seeded adminapi.Seeded
	var err error
	seeded.Created, err = a.seed(r, req)
	seeded.Err, err = splitAPIError(err)
	if err != nil {
		a.writeOperatorError(w, err)
		return
	}
	writeJSON(w, seeded)
}

// seed executes a request to seedKey, and reports whether it created the key.
func (a *adminAPI) seed(r *http.Request, req adminapi.SeedKey) (created bool, err error) {
	call, err := a.operatorCall(r, req.Account)
	if err != nil {
		return false, err
	}
	in := new(kmsapi.CreateKeyRequest)
	if err := readInput(in, req.Request); err != nil {
		return false, err
	}
	call.Seeding = true
	defer a.journal.Clear() // stale reads must not hide seeded data
	key := region.SeedKey{Request: in, KeyID: req.KeyID, Material: req.Material, Rotation: req.Rotation}
	key.ManagedAlias = req.ManagedAlias
	return a.region.Seed(r.Context(), call, key)
}

// callAsRoot executes a KMS operation as the root user of an account.
func (a *adminAPI) callAsRoot(w http.ResponseWriter, r *http.Request) {
	var req adminapi.Call
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the KMS call in an admin API request: %w", err))
		return
	}
	out, err := a.dispatch(r, req)
	var resp adminapi.CallResponse
	resp.Err, err = splitAPIError(err)
	if err == nil && resp.Err == nil && out != nil {
		resp.Output, err = json.Marshal(out)
	}
	if err != nil {
		a.writeOperatorError(w, err)
		return
	}
	writeJSON(w, resp)
}

func (a *adminAPI) dispatch(r *http.Request, req adminapi.Call) (any, error) {
	call, err := a.operatorCall(r, req.Account)
	if err != nil {
		return nil, err
	}
	call.Seeding = req.Seeding
	op, ok := kmsapi.Lookup(req.Operation)
	if !ok {
		return nil, kmsapi.Errorf(kmsapi.ValidationException, "Unknown operation %.64q.", req.Operation)
	}
	in := op.New()
	if err := readInput(in, req.Input); err != nil {
		return nil, err
	}
	if op.Mutating() && !a.log.Leadership().Leader { // an unsigned request cannot be forwarded to the leader
		return nil, eventlog.ErrNotLeader
	}
	if op.Mutating() || op.Name == "DescribeKey" { // with which a seed file waits for a replica
		defer a.journal.Clear() // stale reads must not hide seeded data
	}
	return a.region.Dispatch(r.Context(), op, call, in)
}

// operatorCall returns the request metadata for an operator acting as the root user of account.
func (a *adminAPI) operatorCall(r *http.Request, account string) (*kmsapi.Call, error) {
	if len(account) != 12 || strings.Trim(account, "0123456789") != "" {
		return nil, kmsapi.Errorf(kmsapi.ValidationException, "%.20q is not a valid 12-digit account ID.", account)
	}
	id, err := uuid.NewRandomFromReader(a.config.Random)
	if err != nil {
		return nil, err
	}
	place := a.config.place()
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return &kmsapi.Call{
		SourceIP: host, UserAgent: adminapi.OperatorAgent, // for the audit log
		RequestID: id.String(), Region: place.Region,
		// The cluster's level could give a stale response, or forward the request, which has no signature.
		Consistency: "default",
		Caller:      kmsapi.Principal{Account: account, ARN: fmt.Sprintf("arn:%s:iam::%s:root", place.Partition, account)},
	}, nil
}

func readInput(in kmsapi.Input, text json.RawMessage) error {
	if len(text) == 0 {
		text = json.RawMessage("{}")
	}
	if err := in.UnmarshalJSON(text); err != nil {
		return kmsapi.Errorf(kmsapi.ValidationException, "The input cannot be parsed: %v.", err)
	}
	return kmsapi.Validate(in)
}

// splitAPIError returns err as its first result if it is a KMS API error, and otherwise as its
// second.
func splitAPIError(err error) (*adminapi.APIError, error) {
	var apiErr *kmsapi.Error
	if errors.As(err, &apiErr) {
		return &adminapi.APIError{Code: apiErr.Code, Message: apiErr.Message}, nil
	}
	return nil, err
}

func (a *adminAPI) writeOperatorError(w http.ResponseWriter, err error) {
	if errors.Is(err, eventlog.ErrNotLeader) {
		writeError(w, http.StatusConflict, fmt.Errorf("node %s is not the leader of its Region", a.config.Node.Name))
		return
	}
	writeError(w, http.StatusServiceUnavailable, err)
}

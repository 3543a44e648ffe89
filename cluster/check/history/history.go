package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// Format is the version of the history file format. Read rejects other versions.
const Format = 1

// Detail is the first revision of the fields and marks that a [Recorder] writes. Revisions only add to the
// format. A history without one cannot tell an empty field from one that was not recorded.
const Detail = 1

// revision is the value that a [Recorder] writes to [Header.Detail]. Revision 2 adds the callers, the permissions
// in policies and grants, the kinds of keys, and whether a client chose a key's ID. Revision 3 adds the identifiers of
// writes, the commands in the logs that match them, and the spec and usage that CreateKey asks for.
const revision = 3

// Size limits that Read enforces on a history file.
const (
	maxLine    = 1 << 20 // bytes
	maxEntries = 10_000_000
)

// A History is a parsed recording of KMS requests and marks.
type History struct {
	Header  Header
	Entries []Entry // in order of completion
	Marks   []Mark
	// Injected holds the requests whose response was made up by a fault injection rule. They
	// changed nothing and say nothing about the server, so they are not in Entries.
	Injected []Entry
	// Notes tell the user which files the history covers, and what they lack. [Read] leaves it empty.
	Notes []string
	// Stored holds the states of keys that the gateway read at the start and at the end. Each entry has the responses
	// of all operations that read one key in one Region.
	Stored []Entry

	hits map[string][]Hit // by invocation; only while reading
}

// Header is the first line of a history file.
type Header struct {
	Format  int    `json:"history"`
	Cluster string `json:"cluster,omitempty"` // cluster ID
	Seed    uint64 `json:"seed,omitempty"`    // random seed of the recorded workload, if any
	About   string `json:"about,omitempty"`

	Detail int       `json:"detail,omitempty"` // see [Detail]; 0 in the earliest recordings
	Began  time.Time `json:"began,omitzero"`   // wall-clock time of the history's time 0
	// NoIdentities is set if the cluster had no identity file, so that no user or role could be deleted.
	NoIdentities bool `json:"noIdentities,omitempty"`
	// NoShares is set if the cluster had an identity file, but that shared no key with another account.
	NoShares bool `json:"noShares,omitempty"`
	// NoGrantDelay is set if the cluster had no delay of grants, other than that of a lag profile.
	NoGrantDelay bool `json:"noGrantDelay,omitempty"`
	// MarksHits is set if clients made the recording, and it has a mark for each [Hit] unless one says [HitsMissed].
	MarksHits bool `json:"marksHits,omitempty"`
	// Continues is the previous part of the recording, if a restarted gateway wrote this one.
	Continues *Part `json:"continues,omitempty"`
}

// A Part identifies one file of a recording.
type Part struct {
	File  string    `json:"file"`  // its name, without the directory
	Began time.Time `json:"began"` // from its header
}

// Outcome is the result of a request from the client's point of view.
type Outcome string

// Request outcomes. Rejected means that the request got an API error. Unknown means that
// it may have taken effect, or may still do so.
const (
	OK       Outcome = "ok"
	Rejected Outcome = "fault"
	Unknown  Outcome = "unknown"
)

// An Entry records one KMS request, including all its retries.
type Entry struct {
	Client    string   `json:"client"`            // client name; one client's requests never overlap
	Region    string   `json:"region"`            // Region that the request was sent to
	Node      string   `json:"node,omitempty"`    // node that served the request
	Account   string   `json:"account,omitempty"` // caller's account; empty if default or unknown
	Level     string   `json:"level,omitempty"`   // requested consistency level; empty for the default
	Session   string   `json:"session,omitempty"` // session token in the response
	SentToken string   `json:"after,omitempty"`   // session token
	Operation string   `json:"op"`
	Start     int64    `json:"start"` // monotonic nanoseconds since recording began
	End       int64    `json:"end"`
	Outcome   Outcome  `json:"outcome"`
	Code      string   `json:"code,omitempty"`     // API error code
	Injected  string   `json:"injected,omitempty"` // effect of the fault rule that applied, if any
	Request   Request  `json:"ask,omitzero"`
	Response  Response `json:"answer,omitzero"`

	// DefaultLevel is the cluster's consistency level, if it has one and the request names none.
	DefaultLevel string `json:"defaultLevel,omitempty"`
	// Invocation is equal for the attempts of one write, if a proxy recorded each attempt. If a client recorded the
	// request, it is the HMAC of the SDK's invocation ID.
	Invocation string `json:"invocation,omitempty"`

	// RequestID is set for a write, unless a client recorded it and got no response to its last attempt.
	RequestID string `json:"requestId,omitempty"`
	// Attempts is the number of attempts, if a client retried the request and recorded them as one entry.
	Attempts int `json:"attempts,omitempty"`
	// EarlierIDs holds the request IDs of the other attempts, if a client recorded them as one entry.
	EarlierIDs []string `json:"earlierIds,omitempty"`
	// ThrottledIDs holds those of EarlierIDs that got a ThrottlingException.
	ThrottledIDs []string `json:"throttledIds,omitempty"`
	// Idempotency is the start of the key under which a Region logs all attempts of a write. It is set only for a write
	// with an invocation ID that no fault rule is known to have suspended.
	Idempotency string `json:"idempotency,omitempty"`

	// Caller is [Root], or the ARN of another principal. It is empty if the response did not name the caller.
	Caller string `json:"caller,omitempty"`
	// SoftAuth is set if the node allowed the requests that policies deny.
	SoftAuth bool `json:"soft,omitempty"`
	// Line is the entry's line number. [Read] sets it.
	Line int `json:"line,omitempty"`
	// File is the name of the entry's file, if the history was joined from several. Each has its own HMAC key.
	File string `json:"file,omitempty"`

	// Complete is a time such that every write that began by then is on this line or an earlier one, or 0.
	Complete int64 `json:"complete,omitempty"`
	// Resent is set for a retried write whose first attempt may precede this part of the recording.
	Resent bool `json:"resent,omitempty"`
	// Retry is set for an attempt of a write other than the first of its Invocation.
	Retry bool `json:"retry,omitempty"`

	// Details is set only in [History.Stored].
	Details *storedkey.Details `json:"details,omitempty"`
}

// Root is the value of [Entry.Caller] for the root user of the caller's account.
const Root = "root"

// Request holds the request parameters that the consistency checkers need.
type Request struct {
	Key         string `json:"key,omitempty"`   // key ID
	Alias       string `json:"alias,omitempty"` // alias that names the key or is being modified
	Target      string `json:"target,omitempty"`
	Description string `json:"description,omitempty"`
	ToRegion    string `json:"toRegion,omitempty"`
	Grant       string `json:"grant,omitempty"`
	Blob        string `json:"blob,omitempty"`  // HMAC of the ciphertext and its encryption context
	Plain       string `json:"plain,omitempty"` // HMAC of the plaintext
	MultiRegion bool   `json:"multiRegion,omitempty"`
	DryRun      bool   `json:"dryRun,omitempty"`
	Page        bool   `json:"page,omitempty"` // the request has a pagination marker

	// SentID is the identifier from which Key, Alias or Target was taken, if it differs from it. An
	// ARN also names a Region and an account.
	SentID      string     `json:"named,omitempty"`
	Tags        *TagChange `json:"tags,omitempty"`
	Policy      string     `json:"policy,omitempty"`     // see [DefaultPolicy]
	PolicyName  string     `json:"policyName,omitempty"` // empty for "default"
	Days        int        `json:"days,omitempty"`       // waiting period or rotation period
	Material    string     `json:"material,omitempty"`   // key material ID
	NewMaterial bool       `json:"newMaterial,omitempty"`
	ValidTo     int64      `json:"validTo,omitempty"`   // expiry of imported material, in Unix seconds
	Algorithm   string     `json:"algorithm,omitempty"` // asymmetric algorithm that applies to Blob or Plain
	Signature   string     `json:"signature,omitempty"` // HMAC of a signature or MAC with its message
	GrantName   string     `json:"grantName,omitempty"`
	Token       string     `json:"token,omitempty"`    // HMAC of the token of the grant to retire
	Filtered    bool       `json:"filtered,omitempty"` // a list selects grantees, or the owners of keys
	Grantee     string     `json:"grantee,omitempty"`  // of a new grant, or of the grants to list
	Retiring    string     `json:"retiring,omitempty"` // the same for the retiring principal
	Marker      string     `json:"marker,omitempty"`   // HMAC of the pagination marker

	// Bare is the HMAC of a ciphertext without its encryption context, or of a signature or MAC without its
	// message.
	Bare        string       `json:"bare,omitempty"`
	Permissions *Permissions `json:"permissions,omitempty"` // of Policy, unless that is the default
	Operations  string       `json:"operations,omitempty"`  // of a new grant, separated by commas
	Constrained bool         `json:"constrained,omitempty"` // the new grant has constraints
	Chosen      bool         `json:"chosen,omitempty"`      // the client chose the new key's ID or material

	Spec  string `json:"spec,omitempty"`  // of a new key; empty for SYMMETRIC_DEFAULT
	Usage string `json:"usage,omitempty"` // of a new key; empty for ENCRYPT_DECRYPT
}

// TagChange holds the tags that a request sets, and the tag keys that it removes.
type TagChange struct {
	Set    map[string]string `json:"set,omitempty"`
	Remove []string          `json:"remove,omitempty"`
}

// Response holds the response fields that the consistency checkers need.
type Response struct {
	Key         string            `json:"key,omitempty"` // key ID
	State       string            `json:"state,omitempty"`
	Description string            `json:"description,omitempty"`
	Material    string            `json:"material,omitempty"` // key material ID
	MultiRegion bool              `json:"multiRegion,omitempty"`
	Primary     string            `json:"primary,omitempty"`  // primary Region
	Replicas    []string          `json:"replicas,omitempty"` // replica Regions, sorted
	Grant       string            `json:"grant,omitempty"`
	Grants      []string          `json:"grants,omitempty"`
	Aliases     map[string]string `json:"aliases,omitempty"` // alias name to key ID
	Blob        string            `json:"blob,omitempty"`    // HMAC of the ciphertext and its encryption context
	Plain       string            `json:"plain,omitempty"`   // HMAC of the plaintext
	More        bool              `json:"more,omitempty"`    // the list response is truncated

	Owner     string            `json:"owner,omitempty"`   // account of Key, if it is not the caller's
	Origin    string            `json:"origin,omitempty"`  // origin of the key material; empty for AWS_KMS
	Created   int64             `json:"created,omitempty"` // Region time of CreateKey, in Unix seconds
	Tags      map[string]string `json:"tags,omitempty"`
	Policy    string            `json:"policy,omitempty"` // see [DefaultPolicy]
	Rotation  *Rotation         `json:"rotation,omitempty"`
	Rotations []string          `json:"rotations,omitempty"` // material IDs that rotations made current, oldest first
	Keys      []string          `json:"keys,omitempty"`
	Signature string            `json:"signature,omitempty"` // HMAC of a signature or MAC with its message
	Token     string            `json:"token,omitempty"`     // HMAC of the new grant's token
	Next      string            `json:"next,omitempty"`      // HMAC of the next page's marker
	Source    string            `json:"source,omitempty"`    // ARN of the key that decrypted for a ReEncrypt

	Spec        string       `json:"spec,omitempty"`        // key spec; empty for SYMMETRIC_DEFAULT
	Usage       string       `json:"usage,omitempty"`       // key usage; empty for ENCRYPT_DECRYPT
	Deletion    int64        `json:"deletion,omitempty"`    // date set by ScheduleKeyDeletion, in Unix seconds
	Bare        string       `json:"bare,omitempty"`        // see [Request.Bare]
	Permissions *Permissions `json:"permissions,omitempty"` // of Policy, unless that is the default
}

// Rotation is the response of GetKeyRotationStatus.
type Rotation struct {
	Enabled    bool `json:"enabled"`
	Days       int  `json:"days,omitempty"`
	InProgress bool `json:"inProgress,omitempty"` // an on-demand rotation has started and not ended
}

// line decodes a history line after the header, which holds either an Entry or a Mark.
type line struct {
	*Entry
	*Mark
}

// Read parses a history file. Parse errors include the line number.
func Read(r io.Reader) (*History, error) {
	h, n := &History{hits: map[string][]Hit{}}, 0
	for text, err := range textfile.Lines(r, maxLine) {
		n++
		if err == nil && strings.TrimSpace(text) != "" {
			err = h.add([]byte(text), n)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d of the history: %w", n, err)
		}
	}
	if h.Header.Format == 0 {
		return nil, errors.New("the history is empty: expected a header line")
	}
	h.applyHits()
	return h, nil
}

// add parses the non-blank line with the given number. The first such line is the header.
func (h *History) add(text []byte, number int) error {
	if h.Header.Format == 0 {
		return h.parseHeader(text)
	}
	if len(h.Entries)+len(h.Injected)+len(h.Marks)+len(h.Stored) >= maxEntries {
		return fmt.Errorf("more than the limit of %d calls and marks: record a shorter run", maxEntries)
	}
	var l line
	if err := json.Unmarshal(text, &l); err != nil {
		return err
	}
	switch {
	case l.Mark != nil && l.Entry != nil:
		return errors.New("the line mixes call and mark fields: " +
			"a history line is either an API call or a marker, not both")
	case l.Mark != nil && l.Stored != nil:
		return h.addStored(*l.Stored, number)
	case l.Mark != nil && l.Hit != nil:
		h.hits[l.Hit.Invocation] = append(h.hits[l.Hit.Invocation], *l.Hit)
		return nil
	case l.Mark != nil:
		if l.Scheduled == nil {
			l.Scheduled = parseScheduled(l.Mark)
		}
		if l.Subject == (Subject{}) {
			l.Subject = parseSubject(l.Mark)
		}
		h.Marks = append(h.Marks, *l.Mark)
		return nil
	case l.Entry == nil:
		return errors.New("the line is neither a call nor a mark: a history line must be an API call or a marker")
	}
	if err := l.Entry.validate(); err != nil {
		return err
	}
	l.Entry.Line = number
	h.addEntry(*l.Entry)
	return nil
}

func (h *History) addEntry(e Entry) {
	if e.synthetic() { // a fault rule made up the response
		h.Injected = append(h.Injected, e)
	} else {
		h.Entries = append(h.Entries, e)
	}
}

// synthetic reports whether a fault rule replaced the server's response. A delayed request and one
// whose response was lost were executed, and are recorded with the server's real response.
func (e *Entry) synthetic() bool {
	return e.Injected != "" && e.Injected != "latency" && e.Injected != "lost-response"
}

// parseHeader parses the first line of a history file and checks its format version.
func (h *History) parseHeader(text []byte) error {
	if err := json.Unmarshal(text, &h.Header); err != nil {
		return fmt.Errorf("invalid history header: %w", err)
	}
	switch {
	case h.Header.Format == 0:
		return errors.New(`invalid history header: the first line must be like {"history":1}`)
	case h.Header.Format != Format:
		return fmt.Errorf("the history has format %d; this version of meridian reads format %d",
			h.Header.Format, Format)
	}
	return nil
}

// validate returns an error if the entry lacks a required field or has invalid times or an invalid
// outcome.
func (e *Entry) validate() error {
	switch {
	case e.Operation == "":
		return errors.New(`the call has no "op" field`)
	case e.Client == "" || e.Region == "":
		return errors.New(`the call has no "client" or "region" field`)
	case e.Start < 0 || e.End < e.Start:
		return fmt.Errorf("invalid call interval from %d to %d: start must be between 0 and end", e.Start, e.End)
	case e.Outcome != OK && e.Outcome != Rejected && e.Outcome != Unknown:
		return fmt.Errorf("outcome %q is not one of ok, fault, unknown", e.Outcome)
	case e.Outcome == Rejected && e.Code == "":
		return errors.New(`a call with outcome "fault" requires a "code" field`)
	}
	return nil
}

// String formats the entry as one human-readable line.
func (e Entry) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-8s %-14s ", e.Client, e.Region)
	fmt.Fprintf(&b, "%9.3f–%9.3f ms  %s", float64(e.Start)/1e6, float64(e.End)/1e6, e.Operation)
	if e.Level != "" {
		fmt.Fprintf(&b, " [%s]", e.Level)
	}
	if attempts := max(e.Attempts, len(e.EarlierIDs)+1); attempts > 1 { // earlier releases recorded only the IDs
		fmt.Fprintf(&b, " (retried: %d attempts)", attempts)
	} else if e.Retry {
		b.WriteString(" (a retry)")
	}
	request, _ := json.Marshal(e.Request) // these types always encode
	fmt.Fprintf(&b, " %s → ", request)
	switch e.Outcome {
	case OK:
		response, _ := json.Marshal(e.Response)
		// Label the ID of the key material, so that readers do not mistake it for the secret.
		b.WriteString(strings.Replace(string(response), `"material":`, `"materialId":`, 1))
	case Rejected:
		b.WriteString(e.Code)
	default:
		b.WriteString("unknown " + e.Code)
	}
	if e.Node != "" {
		b.WriteString("  from " + e.Node)
	}
	return b.String()
}

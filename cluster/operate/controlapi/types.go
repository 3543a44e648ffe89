package controlapi

import (
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Prefix is the path prefix of all routes.
const Prefix = "/_meridian/v1"

// Error is the body of a response with status 4xx or 5xx.
type Error struct {
	Status  int    `json:"-"`
	Message string `json:"error"`
	Clock   *Clock `json:"clock,omitempty"` // how far a failed advance of the clock got
	// parts of error that recommend a command, which a test's failure omits because its cluster is gone by then
	Advice []string `json:"advice,omitempty"`
}

func (e *Error) Error() string { return e.Message }

// AdviceParts lets package advice find the field Advice.
func (e *Error) AdviceParts() []string { return e.Advice }

// Rules lists the fault rules, oldest first.
type Rules struct {
	Rules []rules.Rule `json:"rules"`
}

// Calls lists the KMS requests that the gateway received, oldest first, with one entry per SDK
// attempt.
type Calls struct {
	Calls []rules.Call `json:"calls"`
	// 0 if the list is complete; otherwise the bounded log has lost at most this many entries of the requested
	// range and account
	Dropped uint64 `json:"dropped"`
	// seq of the latest call, whether or not it matches; pass it as after to skip earlier calls
	Last uint64 `json:"last"`
	// seq of each call, whether or not it matches, whose client is still waiting in an outage of mode hang
	Held []uint64 `json:"held,omitempty"`
}

// Partition blocks replication between two Regions. Clients can still use both.
type Partition struct {
	Regions []string `json:"regions"`          // exactly two Regions
	OneWay  bool     `json:"oneWay,omitempty"` // block only the connections that the first Region opens
}

// Partitions lists the active partitions.
type Partitions struct {
	Partitions []Partition `json:"partitions"`
}

// Outage selects how a stopped Region appears to clients.
type Outage struct {
	Mode string `json:"mode,omitempty"` // fail (the default), refuse or hang
}

// Lag sets replication delays. Exactly one of profile, latency and definition must be present.
type Lag struct {
	// name of a built-in lag profile, which replaces the active one
	Profile string `json:"profile,omitempty"`
	// fixed delay in Region time, applied on top of the active profile
	Latency string `json:"latency,omitempty"`
	// with latency: the class of updates to delay; default all between Regions
	Class string `json:"class,omitempty"`
	// with latency: the sending Region; default any
	From string `json:"from,omitempty"`
	// with latency: the receiving Region; default any
	To string `json:"to,omitempty"`
	// with latency: also delay the opposite direction
	Both bool `json:"both,omitempty"`
	// a complete lag profile, as returned by GET
	Definition *lagprofile.Profile `json:"definition,omitempty"`
}

// Throttle sets request quotas per account and Region.
type Throttle struct {
	// aws or off (the default): the quotas that rates does not list
	Profile string `json:"profile,omitempty" yaml:"base,omitempty"`
	// requests per second, by quota or operation name
	Rates map[string]float64 `json:"rates,omitempty" yaml:"rates,omitempty"`
}

// Consistency sets eventual consistency inside each Region.
type Consistency struct {
	Window string `json:"window"`         // how long a change may stay invisible; 0s turns eventual consistency off
	Seed   uint64 `json:"seed,omitempty"` // seeds the lag of each request
}

// none is the type of an absent request or response body.
type none struct{}

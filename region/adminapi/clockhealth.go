package adminapi

// ClockHealth holds the problems that a node has found by comparing its clocks with the other voters'.
type ClockHealth struct {
	// Undecided describes the clocks while no majority agrees on Region time. A leader then writes nothing.
	Undecided string `json:"undecided,omitempty"`
	// Disputed describes the system clocks while this node's differs from another, and no majority confirms it.
	Disputed string `json:"disputed,omitempty"`
	// Outvoted means that a majority contradicts this node's system clock, so the node rejects valid signatures.
	Outvoted bool `json:"outvoted,omitempty"`
}

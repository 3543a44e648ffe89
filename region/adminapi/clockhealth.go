package adminapi

// ClockHealth holds the problems that a node has found by comparing its clocks with the other voters'.
type ClockHealth struct {
	// TimeConflict describes the clocks while no majority agrees on Region time. A leader then writes nothing.
	TimeConflict string `json:"undecided,omitempty"`
	// ClockConflict describes the system clocks while this node's differs from another, and no majority confirms it.
	ClockConflict string `json:"disputed,omitempty"`
	// Outvoted means that a majority contradicts this node's system clock, so the node rejects valid signatures.
	Outvoted bool `json:"outvoted,omitempty"`
}

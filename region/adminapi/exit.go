package adminapi

// Exit codes of a node process that stopped on an unrecoverable error.
const (
	ExitFatal    = 3 // its files are not accessible, or it found damage while running
	ExitDiverged = 4 // its state differs from the leader's
	ExitOutdated = 5 // its binary is too old for the Region's log
	ExitUnusable = 6 // it cannot start because files are missing, corrupt or an older copy

	ExitContradicted = 7 // it has applied entries that its Region's log lacks
)

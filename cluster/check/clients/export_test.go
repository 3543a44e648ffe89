package clients

import "github.com/meridian-kms/meridian/cluster/check/history"

// Linearizable returns the verdict of that checker alone.
func Linearizable(h *history.History, o Options) Verdict {
	return check(h, o, true).verdict(linearizable)
}

package memnet

// Again is the former name of [Host.Restart].
//
// Deprecated: Use [Host.Restart].
func (h *Host) Again() *Host {
	return h.Restart()
}

// Narrow is the former name of [Host.SetBandwidth].
//
// Deprecated: Use [Host.SetBandwidth].
func (h *Host) Narrow(bytesPerSecond int64) {
	h.SetBandwidth(bytesPerSecond)
}

// Unreachable is the former name of [ConnectTimeout].
//
// Deprecated: Use [ConnectTimeout].
const Unreachable = ConnectTimeout

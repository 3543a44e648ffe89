package faultlog

// LagName returns the name of a lag profile for display. Delays that were added to the profile "instant" are
// stored under a name that would contradict them.
func LagName(stored string) string {
	if stored == "instant (changed)" {
		return "custom"
	}
	return stored
}

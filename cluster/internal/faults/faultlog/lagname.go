package faultlog

import "strings"

// ProfileOf returns the name of the profile in a fault of the kind Lag. Up to 1.4.0, only the text had it.
func ProfileOf(f *Fault) string {
	if f.Profile != "" {
		return f.Profile
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(f.Text, "lag profile "), ": ")
	return name
}

// LagName returns the name of a lag profile for display. Delays that were added to the profile "instant" are
// stored under a name that would contradict them.
func LagName(stored string) string {
	if stored == "instant (changed)" {
		return "custom"
	}
	return stored
}

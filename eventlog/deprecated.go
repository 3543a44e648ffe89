package eventlog

// Now is the former name of [Announcer.Current].
//
// Deprecated: Use [Announcer.Current].
func (a *Announcer) Now() Leadership {
	return a.Current()
}

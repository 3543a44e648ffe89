package errkind

// Fixable is an error whose message ends with the command that removes its cause.
type Fixable struct {
	Text    string // such as "the node is stopped: start it with"
	Command string
}

func (f Fixable) Error() string { return f.Text + " `" + f.Command + "`" }

package view

// Text formats the advice as one line. The program argument is the binary name to use in commands.
func (a *Advice) Text(program string) string { return a.About + ": " + a.Detail(program) }

// Detail is like [Advice.Text] without the leading subject (About).
func (a *Advice) Detail(program string) string {
	text := a.Problem
	if a.Shell != "" {
		text += ". Next: `" + a.Shell + "`"
	}
	if a.Next != "" {
		text += ". Next: `" + program + " " + a.Next + "`" + costClause(a.Cost)
	}
	if a.FollowUp != "" { // quoted separately, because the CLI adds its --data flag only after a backquote
		text += ", and then `" + program + " " + a.FollowUp + "`"
	}
	if a.Else != "" {
		text += ". If the problem persists: `" + program + " " + a.Else + "`" + costClause(a.ElseCost)
	}
	return text
}

// commandLine returns Shell, or else Next and Then, as one line for a shell.
func (a *Advice) commandLine(program string) string {
	if a.Shell != "" {
		return a.Shell
	}
	line := program + " " + a.Next
	if a.FollowUp != "" {
		line += " && " + program + " " + a.FollowUp
	}
	return line
}

func costClause(cost string) string {
	if cost == "" {
		return ""
	}
	return ", which loses " + cost
}

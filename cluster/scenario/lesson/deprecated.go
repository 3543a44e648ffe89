package lesson

// Hurried is the former name of [Player.ViewerAhead].
//
// Deprecated: Use [Player.ViewerAhead].
func (p *Player) Hurried() bool {
	return p.ViewerAhead()
}

// Now is the former name of [Player.State].
//
// Deprecated: Use [Player.State].
func (p *Player) Now() Lesson {
	return p.State()
}

package storagetest

// Spoil is the former name of [Server.Corrupt].
//
// Deprecated: Use [Server.Corrupt].
func (s *Server) Spoil(name string, change func([]byte) []byte) {
	s.Corrupt(name, change)
}

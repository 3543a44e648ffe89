package natsbus

// Silence is the former name of [Server.RequireTLSFirst].
//
// Deprecated: Use [Server.RequireTLSFirst].
func (s *Server) Silence() error {
	return s.RequireTLSFirst()
}

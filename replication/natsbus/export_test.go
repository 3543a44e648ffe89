package natsbus

// DisconnectLeader makes the server close the node's in-process connection, as it does when a write to that
// connection misses its deadline.
func (s *Server) DisconnectLeader() error {
	conn, _, err := s.conn()
	if err != nil {
		return err
	}
	id, err := conn.GetClientID()
	if err != nil {
		return err
	}
	return s.nats.DisconnectClientByID(id)
}

// Package mux multiplexes streams, each a net.Conn, over one connection.
//
// Concurrent writes from different streams are coalesced into one write, because a system call per
// forwarded request would cost more than serving the request.
//
//	s := mux.Dial(conn)             // client
//	stream, err := s.Open()
//	err := mux.Serve(conn, accept)  // server; runs until the connection closes
//
// Each frame has a 4-byte stream ID and a 4-byte length, both big-endian, followed by the payload.
// A zero length closes the stream.
//
// There is no flow control: if a stream's receive buffer overflows, the whole session fails.
// Sessions therefore suit only request-response traffic. A client session has a reader and a writer
// goroutine, which exit when the connection closes.
package mux

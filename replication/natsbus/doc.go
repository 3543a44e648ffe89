// Package natsbus implements replication.Bus with NATS request-reply.
//
// Every node runs an embedded NATS [Server], without clustering or persistence. Only the Region's
// Raft leader subscribes, over an in-process connection. A sender finds the leader by trying the
// destination Region's nodes in turn: a follower's server immediately reports "no responders". The
// sender then keeps using the node that responded.
//
// Connections between processes use mutual TLS if it is configured. The client starts the
// handshake, so a server can be set to send nothing before TLS. Each Region authenticates with its
// nkey, and may only publish under its own name and subscribe to its own inbox. The bus is still
// untrusted: package replication signs every message.
//
// A [Bus] uses two goroutines while serving, one per request being handled, and those of nats.go for
// each connection. Closing a Bus or a Server stops its goroutines.
package natsbus

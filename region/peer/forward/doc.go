// Package forward implements a node's internal port: one listener that carries Raft traffic, RPCs
// between the nodes of a Region, read lease messages, requests from the gateway,
// and operator commands.
//
// Connections use mutual TLS (package trust), and the client certificate determines which kinds of
// connection a process may open. Nodes of other Regions may open none.
//
// The client first sends a kind byte: 'R' for Raft, 'F' for forwarded requests and RPCs, 'L' for
// leases, 'D' for the gateway or 'A' for an operator. A [Hello] follows with the protocol
// version, cluster, Region and node name; on a mismatch the server closes the connection. After
// this handshake, Raft connections use the hashicorp/raft protocol, lease connections use
// [LeaseConn] so that they never queue behind requests, and all others use HTTP/1.1. A lower-case
// kind byte requests a multiplexed session (package mux).
//
// A node's Raft address is the address of this port, so knowing the leader is enough to forward to
// it.
//
// Listen starts an accept goroutine and one goroutine per handshake or session. Close stops them.
package forward

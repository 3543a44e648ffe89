// Package httpserver adds limits, fair queueing and a guard against websites to net/http's server.
//
//	s := httpserver.New(httpserver.Config{Handler: h, Log: logger})
//	err := s.Serve(listener) // until Shutdown or Close
//
// [Server.ServeInProcess] serves requests from the same process without a connection.
//
// Connections yield between requests, so that a pipelining client cannot starve others, and a
// [FairQueue] shares the CPU between accounts. Slow and half-open connections time out. The server
// holds at most 2,048 connections, and [Memory] bounds what their requests hold; at either limit it
// evicts the client that has been stalled longest. A fully received request is protected from eviction
// for 15 seconds. Together, the servers of a process use less than half of its file descriptors.
//
// To prevent DNS rebinding and cross-origin requests, the Host header must be an IP address, a name
// without a dot, a name that no website can have (such as *.localhost or *.internal), or one of
// Config.Names. An Origin header must name the same host.
package httpserver

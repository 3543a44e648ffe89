// Package httpserver is an HTTP/1.1 server with a fast path for typical KMS requests. Without
// it, `meridian serve` takes about 1.4 times the CPU time per Encrypt and serves 22 to 32% fewer, with 1
// or 64 clients (BenchmarkHTTPParser in cluster/internal/server/embedded, on two busy AMD EPYC cores).
//
//	s := httpserver.New(httpserver.Config{Handler: h, Log: logger})
//	err := s.Serve(listener) // until Shutdown or Close
//
// A request takes the fast path if it is an HTTP/1.1 "POST /" of at most 16 KiB with a Host, a
// Content-Length, and at most 64 headers, none repeated or controlling the connection. On the first
// other request, or one that takes over a second to arrive, the connection and its buffered bytes are
// handed to a fallback net/http server permanently. Only net/http therefore interprets or rejects
// unusual requests, which prevents request smuggling between the two parsers.
//
// Both paths use the same handler, with two restrictions on the fast path. The response is buffered
// until the handler returns, so it cannot be streamed. The request's memory is reused, so the
// handler may retain its strings but not the request, its Header or its URL.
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
//
// Each connection has one goroutine, plus one that detects a client disconnect while a handler
// watches its context. Shutdown and Close stop them.
package httpserver

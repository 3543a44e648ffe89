// Package gateway implements the gateway, a reverse proxy that routes
// each request to a ready node of the Region that the request is for.
//
//	gateway.go   type Gateway and its ports
//	guard.go     strips internal headers and rejects cross-site requests
//	exchange.go  parses a request and its outcome
//	gate.go      holds requests while the cluster is reset or seeded
//	route.go     selects the Region
//	pool.go      load balancing and readiness probes
//	proxy.go     forwarding and safe retries
//	faults.go    applies fault rules and logs requests
//	overview.go  the gateway's view of the cluster, as JSON
//	metrics.go   Prometheus metrics
//
// The signed parts of a request (host, headers and body) reach the node unchanged, and the node
// verifies the signature. A write that a node may have executed is retried on another node only if
// the Region can deduplicate it. The gateway does not track leaders, because any node accepts any
// request. Package recorder records the requests for the consistency checkers.
//
//	gw := gateway.New(gateway.Config{File: file, Dir: dir, Log: log})
//	err := gw.Run(ctx)
//
// Run returns after ctx is done and all of its goroutines have stopped.
package gateway

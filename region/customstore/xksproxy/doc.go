// Package xksproxy implements an XKS (external key store) proxy with a built-in key manager and
// fault injection, for tests and failure drills.
//
// It follows AWS's XKS proxy API 1.0.3; package xks defines the messages. Its state is in one
// directory:
//
//	settings.json    URI path, credentials, keys and the injected fault; see Settings
//	authority.pem    CA certificate, regenerated on every start
//	store.json       matching input for CreateCustomKeyStore
//
// A running proxy picks up settings on the next request, whether they were changed with [Change] or
// edited by hand.
//
//	p, err := xksproxy.Open(dir, "xks.example.com", logger)
//	err = p.Route(address).Save(routes, p.Host)
//	err = p.Serve(ctx, listener)
//
// Keys are stored unencrypted, so use this proxy only for tests. It never stores or logs
// plaintexts.
package xksproxy

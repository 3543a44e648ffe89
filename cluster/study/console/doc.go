// Package console serves the web console, which shows a running cluster and injects faults into it.
// It is mounted at /_meridian/ on the gateway, which routes requests to Regions.
//
//	handler := console.New(ctx, c.Dir, c.Program) // until ctx is canceled
//
// The package adds HTTP routing, CSRF protection and authentication to [page.Handler]. It relies on
// package client for queries, package view for presentation and the control API for changes, and is
// idle while no browser is connected.
//
// Updates are streamed as server-sent events. The page reads them with fetch, because EventSource
// cannot send the CSRF header.
package console

// Package page contains the web console's static files and the [Handler] that implements its API.
//
// Package console connects the handler to a real cluster, and package playground to a simulation in
// the browser. Times are in Region time, the cluster's adjustable clock.
package page

import "embed"

// Files holds the console's static assets.
//
//go:embed *.html *.css *.js *.svg *.woff2 *.LICENSE
var Files embed.FS

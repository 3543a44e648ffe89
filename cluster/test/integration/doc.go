// Package integration tests the packages that a cluster is built from against real nodes, in virtual time. A file
// is named after the package or the behavior that it tests.
//
// These tests are not in those packages' directories, because the go command would then compile every package between
// the tested one and bubbletest again, and link another binary that contains the server.
package integration

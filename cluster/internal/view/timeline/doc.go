// Package timeline merges the event logs of several Regions into one causally ordered history. It
// renders the history as a space-time diagram in text, a Mermaid sequence diagram, a ShiViz log or
// JSON.
//
// Replication messages are not logged, but can be inferred from events. Each version of a
// multi-Region key's record is written by exactly one Region, and each status report carries its
// sender's sequence number. An event that applies a record or status therefore identifies the event
// that produced it. The merged order respects each Region's log order and these causal links.
// Concurrent events are ordered by their Regions' clocks, which may be skewed.
//
//	m := timeline.New("us-east-1", "eu-west-1")
//	m.Push(e) // each Region's events in log order
//	for { entry, ok := m.Next(timeline.WaitAll) … }
//
// The package reads no clock and starts no goroutines. Its types are not safe for concurrent use.
// Events are untrusted input: an event whose data cannot be parsed is shown as a local event.
package timeline

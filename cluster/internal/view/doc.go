// Package view defines the results of the inspection commands and renders them as text.
//
// Most files are named after a command: lag.go for `meridian lag`, and so on. A result type has a
// Text method, and its JSON encoding is the stable `-o json` output. Package client fills in the
// values; this package does no I/O and starts no goroutines.
//
//	lags, silent := c.Lag(ctx) // c is a *client.Client
//	fmt.Print(lags.Text())
//
// A family is one multi-Region key, and its members are the primary and the replicas. The primary
// writes a versioned key record that is replicated to all members, and each member reports its own
// status to the primary. A member with an older record version is behind. Two members with the same
// version but different contents violate an invariant. Properties outside the key record, such as
// tags and policy, are per Region and may differ indefinitely.
//
// A silent Region is one that did not respond to the query. A Region's life is its recovery epoch.
package view

package adminapi

import (
	"context"
	"iter"
	"net/url"
	"strconv"
)

// MaxPrefixes is the number of key IDs that fit in the URL of a [KeyFilter].
const MaxPrefixes = 1000

// A KeyFilter narrows a listing of keys, so that the node need not read the others. The zero value selects every key.
type KeyFilter struct {
	Account  string   // empty for every account
	Prefixes []string // of key IDs, none the start of another; empty for any ID
	// First, if positive, selects only that many keys, in the order of account and ID, and no deleted ones.
	// [ListingSummary.Omitted] counts the rest. It cannot be combined with Prefixes.
	First int
}

// Values encodes f as query parameters.
func (f KeyFilter) Values() url.Values {
	return url.Values{"owner": {f.Account}, "prefix": f.Prefixes, "first": {strconv.Itoa(f.First)}}
}

// ParseKeyFilter is the inverse of [KeyFilter.Values].
func ParseKeyFilter(q url.Values) KeyFilter {
	first, _ := strconv.Atoi(q.Get("first")) // 0 if it is missing
	return KeyFilter{Account: q.Get("owner"), Prefixes: q["prefix"], First: first}
}

// FilteredKeys is like [Client.EveryKey] for the present, and for the keys that f selects.
func (c *Client) FilteredKeys(ctx context.Context, f KeyFilter) iter.Seq2[KeyListing, error] {
	return lines[KeyListing](ctx, c, "/v1/keys?all=1&"+f.Values().Encode())
}

package controlapi

import (
	"context"
	"errors"
	"hash/maphash"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/base/freshness"
)

const (
	// reconnectTimeout is how long a followed stream waits for its server to return. A client cannot tell a restart
	// from the end of a server, and scripts wait for the command to end with it.
	reconnectTimeout  = 30 * time.Second
	reconnectInterval = 500 * time.Millisecond
)

// follow calls read, which reads a stream from its start, and calls it again whenever the same cluster's gateway
// returns. Like the streams of package client, it returns freshness.ErrReplaced after a reset or a purge.
func (r remoteInspector) follow(ctx context.Context, read func(*replayFilter) error) error {
	first, err := r.Summary(ctx)
	if err != nil {
		return unlessDone(ctx, err)
	}
	var filter replayFilter
	for {
		err := read(&filter)
		rejection, rejected := errors.AsType[*Error](err)
		if rejected && rejection.Message == resetReason {
			return freshness.ErrReplaced
		}
		shutDown := rejected && rejection.Status == http.StatusServiceUnavailable
		disconnected := shutDown || errors.Is(err, client.ErrUnknown) || errors.As(err, new(*url.Error))
		if !disconnected || first.ClusterID == "" {
			return err
		}

		const allRegions = ""
		freshness.Report(ctx, freshness.Warning(allRegions, "lost the connection to %s: retrying for %v",
			r.api.URL, reconnectTimeout))
		now, returned := r.awaitServer(ctx)
		if !returned {
			return unlessDone(ctx, err)
		}
		if now.ClusterID != first.ClusterID {
			return freshness.ErrReplaced
		}
		for _, region := range freshness.StaleRegions(ctx) { // the new stream reports the outages that remain
			freshness.Report(ctx, freshness.Notice{Kind: freshness.Current, Region: region})
		}
		filter.rewind()
	}
}

func (r remoteInspector) awaitServer(ctx context.Context) (s Summary, returned bool) {
	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	for client.Wait(ctx, reconnectInterval) == nil {
		if s, err := r.Summary(ctx); err == nil {
			return s, true
		}
	}
	return Summary{}, false
}

// A replayFilter drops the items that a stream repeats when it is read again. A merged stream has no position to
// resume at, and its times can be equal or out of order, so the filter keeps an 8-byte hash of each item. A nil
// filter drops nothing.
type replayFilter struct {
	hashes  []uint64
	earlier int // the number of hashes from before the last rewind, which are sorted
}

var itemSeed = maphash.MakeSeed()

// admit reports whether the item with the given ID is new, and remembers it if so.
func (f *replayFilter) admit(id string) bool {
	if f == nil {
		return true
	}
	hash := maphash.String(itemSeed, id)
	if _, repeated := slices.BinarySearch(f.hashes[:f.earlier], hash); repeated {
		return false
	}
	f.hashes = append(f.hashes, hash)
	return true
}

// rewind prepares for the stream to start again.
func (f *replayFilter) rewind() {
	slices.Sort(f.hashes)
	f.earlier = len(f.hashes)
}

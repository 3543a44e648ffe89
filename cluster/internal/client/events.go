package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Events passes the events of the given Regions (all, if empty) to show in causal order; see
// package timeline. It streams from one node per Region, preferably the leader.
//
// An unreachable Region is skipped, and Events returns ErrUnknown after showing the rest. With
// q.Follow, Events instead streams new events until ctx is done. It then moves to each new leader, resumes at
// LifeBegun after a recovery, and adds later Regions if regions is empty. After a reset or a purge, it starts over with
// the new logs.
func (c *Client) Events(
	ctx context.Context, regions []string, q adminapi.EventQuery, show func(*timeline.Entry) error,
) error {
	return c.readAcrossResets(ctx, regions, func(c *Client) error { return c.mergeEvents(ctx, regions, q, show) })
}

// mergeEvents is like Events, but returns freshness.ErrReplaced instead of starting over.
func (c *Client) mergeEvents(
	ctx context.Context, regions []string, q adminapi.EventQuery, show func(*timeline.Entry) error,
) error {
	selected, err := c.regions(regions)
	if err != nil {
		return err
	}
	w := newStreamMerger(q.Follow, show)
	w.merger.From = q.From
	q.Lives = q.Key != ""
	w.merger.HideLives = q.Lives
	q.From = 0 // read from the start, because earlier events are the causes of later ones

	var streams sync.WaitGroup
	defer streams.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	current := trackingClient{Client: *c}
	startNew := func(regions []*layout.Region) {
		for _, r := range regions {
			switch isNew := w.addRegion(r.Name); {
			case isNew && q.Follow:
				tail := newEventTail(current, r, q, w)
				streams.Go(func() { tail.run(ctx) })
			case isNew:
				streams.Go(func() { w.end(ctx, r.Name, c.readEvents(ctx, r, q, w)) })
			}
		}
	}
	startNew(selected)
	if q.Follow {
		w.refresh = func() error {
			if err := current.refresh(); err != nil {
				return err
			}
			selected, err := current.regions(regions)
			startNew(selected)
			return err
		}
	}

	if err := w.run(ctx, len(w.slots)); err != nil {
		return err
	}
	if len(w.errs) > 0 {
		return fmt.Errorf("%w: the event list is incomplete: %w", ErrUnknown, errors.Join(w.errs...))
	}
	return nil
}

// readEvents passes one Region's events to m, up to the current end of its log.
func (c *Client) readEvents(ctx context.Context, r *layout.Region, q adminapi.EventQuery, m *streamMerger) error {
	node, err := c.anyNode(ctx, r)
	if err != nil {
		return err
	}
	for e, err := range node.Events(ctx, q) {
		if err != nil {
			return err
		}
		pushed := m.push(ctx, e)
		if !pushed {
			break
		}
	}
	return nil
}

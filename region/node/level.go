package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
)

// able returns the feature level that every member of the Region's log knows, with or without a vote.
func (m *members) able(ctx context.Context) (uint32, error) {
	list, err := m.log.Members(ctx)
	if err != nil {
		return 0, err
	}
	least := uint32(keyengine.FeatureLevel)
	for _, s := range m.askAll(ctx, list) {
		err = errors.Join(err, s.err)
		least = min(least, max(s.Level, 1))
	}
	if err != nil {
		return 0, err
	}
	return least, nil
}

// opening names the members that may still open, with old files, what the Region had erased by the record seq.
func (m *members) opening(ctx context.Context, seq uint64) (names []string, err error) {
	list, err := m.log.Members(ctx)
	if err != nil {
		return nil, err
	}
	for i, s := range m.askAll(ctx, list) {
		if s.err != nil || s.Destroyed < seq {
			name := list[i].ID
			if node, ok := m.find(list[i].Addr); ok {
				name = node.Name
			}
			names = append(names, name)
		}
	}
	return names, nil
}

// said is how a member stands, or why it does not say.
type said struct {
	forward.MemberStatus
	err error
}

// askAll asks members for their status, all at once.
func (m *members) askAll(ctx context.Context, list []raftlog.Member) []said {
	answers := make([]said, len(list))
	var wg sync.WaitGroup
	for i, member := range list {
		if member.ID == m.self {
			answers[i].MemberStatus = m.own()
			continue
		}
		wg.Go(func() {
			s, err := m.standing(ctx, member.Addr)
			switch {
			case err != nil:
				err = fmt.Errorf("member %s does not say how it stands: %w", member.ID, err)
			case s.ID != member.ID:
				err = fmt.Errorf("at %s there is server %s, not member %s", member.Addr, s.ID, member.ID)
			}
			answers[i] = said{s, err}
		})
	}
	wg.Wait()
	return answers
}

// unusable is the error of a node that cannot start with its files: they are lost or damaged, or from a newer program.
func (c *Config) unusable(err error) error {
	if errors.Is(err, format.ErrNewer) {
		return fmt.Errorf("%w; %s", err, c.outdated())
	}
	if layout.IsDiskFull(err) { // the files are intact: as Unusable, they would be replaced
		return fmt.Errorf("%w; the disk is full: make room, then start node %s again", err, c.Node.Name)
	}
	return Unusable{fmt.Errorf("%w; %s", err, seeStatus)}
}

// outdated tells the operator how to help a node whose program is too old.
func (c *Config) outdated() string {
	return fmt.Sprintf("nothing is wrong with its files: start node %s with the program that the other nodes of %s run", c.Node.Name, c.Region.Name)
}

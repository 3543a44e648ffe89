package xksproxy

import (
	"context"
	"errors"
	"log/slog"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Fleet runs XKS proxies in this process on free loopback ports. It is not safe for concurrent use.
type Fleet struct {
	Dir     layout.Dir      // cluster directory that stores the proxies and their routes
	Network network.Network // the cluster's network; nil means TCP
	running map[string]func() error
}

// Change updates the settings of the proxy for host, starting the proxy if needed.
func (f *Fleet) Change(host string, change func(*Settings) error) error {
	if f.running[host] == nil {
		stop, err := f.start(host)
		if err != nil {
			return err
		}
		if f.running == nil {
			f.running = map[string]func() error{}
		}
		f.running[host] = stop
	}
	return Change(f.Dir.XKSProxy(host), change)
}

func (f *Fleet) start(host string) (stop func() error, err error) {
	p, err := Open(f.Dir.XKSProxy(host), host, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	l, err := network.Or(f.Network).Listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	if err := p.Route(l.Addr().String()).Save(f.Dir.XKSRoutes(), host); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Serve(ctx, l) }()
	return func() error { cancel(); return <-done }, nil
}

// Close stops the proxies. Their keys remain on disk.
func (f *Fleet) Close() (err error) {
	for _, stop := range f.running {
		err = errors.Join(err, stop())
	}
	f.running = nil
	return err
}

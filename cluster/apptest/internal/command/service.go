package command

import (
	"context"
	"slices"
	"time"
)

const (
	// ListenTimeout is how long a load waits for its service to open a port. Not every service has one.
	ListenTimeout = 10 * time.Second
	// shutdownGrace is how long a service may take to exit after SIGTERM, as in Kubernetes.
	shutdownGrace    = 30 * time.Second
	portPollInterval = 100 * time.Millisecond
)

// AwaitPort waits until a process whose environment has the entry marker listens on a TCP port, and reports whether
// one does. A load must wait for that, because most would count a refused connection as a failure.
func AwaitPort(ctx context.Context, marker string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !slices.ContainsFunc(ProcessesWith(marker), listens) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(portPollInterval):
		}
	}
	return true
}

// StopService is like Stop, with the usual grace period of a service, or timeout if that is shorter. stopped is
// false if the service has exited by itself, or ctx is done.
func (p *Process) StopService(ctx context.Context, timeout time.Duration) (exit Exit, stopped bool) {
	if !p.Running(ctx) {
		return p.Wait(ctx, timeout), false
	}
	return p.Stop(ctx, min(timeout, shutdownGrace)), true
}

// A Service is a command that runs until it is stopped, and the load that tests it.
type Service struct {
	Argv, Env   []string
	Load        string        // shell command
	Marker      string        // an entry of Env that no other process has
	PortTimeout time.Duration // see AwaitPort
	BeforeLoad  func(listens bool)
}

// Run starts the service, runs its load, and stops the service. It returns the exit of the load, or that of the service
// if it has ended first. timeout limits the start-up and the load together. The error is as for [Run].
func (s Service) Run(ctx context.Context, timeout time.Duration) (Exit, error) {
	p, err := Start(s.Argv, s.Env, nil)
	if err != nil {
		return Exit{}, err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	alive, release := p.UntilExit(limited)
	defer release()
	listens := AwaitPort(alive, s.Marker, s.PortTimeout)
	if alive.Err() != nil {
		exit := p.Wait(limited, timeout)
		exit.Early = !exit.TimedOut
		return exit, ctx.Err()
	}
	s.BeforeLoad(listens)
	load, err := Start(Shell(s.Load), s.Env, nil)
	if err != nil {
		p.Stop(ctx, 0)
		return Exit{}, err
	}
	exit := load.Wait(alive, timeout)
	service, stopped := p.StopService(ctx, timeout)
	if !stopped && !service.TimedOut {
		service.Early = true
		return service, ctx.Err()
	}
	exit.Service = &service
	return exit, ctx.Err()
}

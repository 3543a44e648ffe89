package eventlog

import "sync"

// Announcer broadcasts leadership changes to watchers, for use by implementations of [Log]. The
// zero value is ready to use and reports no leader. It is safe for concurrent use.
type Announcer struct {
	mu       sync.Mutex
	current  Leadership
	watchers []chan Leadership
	closed   bool
}

// Current returns the most recently announced Leadership.
func (a *Announcer) Current() Leadership {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current
}

// Announce records l as the current Leadership and notifies the watchers if it changed.
func (a *Announcer) Announce(l Leadership) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || l == a.current {
		return
	}
	a.current = l
	for _, w := range a.watchers {
		replace(w, l)
	}
}

// Watch returns a channel that buffers the latest unread Leadership, starting with the current one.
func (a *Announcer) Watch() <-chan Leadership {
	a.mu.Lock()
	defer a.mu.Unlock()
	w := make(chan Leadership, 1)
	if a.closed {
		close(w)
		return w
	}
	w <- a.current
	a.watchers = append(a.watchers, w)
	return w
}

// Close resets the leader to unknown and closes every watcher's channel.
func (a *Announcer) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	a.closed, a.current = true, Leadership{}
	for _, w := range a.watchers {
		close(w)
	}
}

// replace overwrites any unread value in the one-slot channel w with l. The send cannot block,
// because the only sender is the Announcer, which holds its lock.
func replace(w chan Leadership, l Leadership) {
	select {
	case <-w:
	default:
	}
	w <- l
}

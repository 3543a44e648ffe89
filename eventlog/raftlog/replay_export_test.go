package raftlog

import "github.com/hashicorp/raft"

// StoreEntries writes entries to the log store, bypassing Raft.
func (l *Log) StoreEntries(entries []*raft.Log) error { return l.stores.log.StoreLogs(entries) }

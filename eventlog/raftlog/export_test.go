package raftlog

const MaxAppendEntries = maxAppendEntries

// Notifying returns a transport whose pipelines notify followers of l's commits.
func (l *Log) Notifying(inner Transport) Transport { return newNotifyTransport(inner, l) }

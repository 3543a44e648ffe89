package raftlog

import (
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// vetoes reports whether Config.MayElect forbids a vote between this node and peer, for a candidate whose log ends
// with the given entry.
func (l *Log) vetoes(peer raft.ServerID, lastIndex, lastTerm uint64) bool {
	return l.cfg.MayElect != nil && !l.cfg.MayElect(string(peer), eventlog.Position{Index: lastIndex, Term: lastTerm})
}

// vetoResponse returns the response to an incoming request for a vote that is vetoed, and nil for any other RPC.
func (l *Log) vetoResponse(command any) any {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	switch request := command.(type) {
	case *raft.RequestVoteRequest:
		if l.vetoes(raft.ServerID(request.ID), request.LastLogIndex, request.LastLogTerm) {
			return &raft.RequestVoteResponse{RPCHeader: header, Term: l.Term()}
		}
	case *raft.RequestPreVoteRequest:
		if l.vetoes(raft.ServerID(request.ID), request.LastLogIndex, request.LastLogTerm) {
			return &raft.RequestPreVoteResponse{RPCHeader: header, Term: l.Term()}
		}
	}
	return nil
}

// vetoTransport sends no request for a vote that is vetoed. Raft counts the empty response as a rejection.
type vetoTransport struct {
	Transport
	log *Log
}

// RequestVote implements raft.Transport.
func (t vetoTransport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	if t.log.vetoes(id, request.LastLogIndex, request.LastLogTerm) {
		return nil
	}
	return t.Transport.RequestVote(id, target, request, response)
}

// RequestPreVote implements raft.WithPreVote.
func (t vetoTransport) RequestPreVote(
	id raft.ServerID,
	target raft.ServerAddress,
	request *raft.RequestPreVoteRequest,
	response *raft.RequestPreVoteResponse,
) error {
	if t.log.vetoes(id, request.LastLogIndex, request.LastLogTerm) {
		return nil
	}
	return t.Transport.RequestPreVote(id, target, request, response)
}

package node

import (
	"log/slog"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	// maxLoggedLiars bounds the nodes that one change of the directory names in the log.
	maxLoggedLiars = 8

	afterConviction = "isolate the convicted node's host, and then remove or replace the node as `tagma status` says"
)

// convictionLog warns once of each node that is convicted while this one runs, or was while it was down.
// The loop lock guards it.
type convictionLog struct {
	seen uint64 // ID of the newest conviction
}

// skip passes over the convictions that the node knew before its start.
func (l *convictionLog) skip(s *directory.Snapshot) {
	for s.Conviction(l.seen+1) != nil {
		l.seen++
	}
}

// follow takes a new version of the directory. It leaves out a conviction that has ended, and a
// further one of a node that is convicted already.
func (l *convictionLog) follow(s *directory.Snapshot, log *slog.Logger) {
	liars := 0
	for ; s.Conviction(l.seen+1) != nil; l.seen++ {
		x := s.Conviction(l.seen + 1)
		if standing := s.StandingConvictions(x.Node); len(standing) == 0 || standing[0].ID != x.ID {
			continue
		}
		if liars++; liars <= maxLoggedLiars {
			log.Warn("a node was convicted of lying", "convicted", x.Node, "address", x.Address, "charge", x.Charge.String(), "next", afterConviction)
		}
	}
	if liars > maxLoggedLiars {
		log.Warn("more nodes were convicted of lying", "count", liars-maxLoggedLiars, "next", "see `tagma node ls`")
	}
}

package scalesim

import "github.com/tagma-db/tagma/internal/cluster/directory"

// From returns a model of a real cluster at a time, in milliseconds. It has no Founding.
func From(s *directory.Snapshot, now int64) *Cluster {
	return &Cluster{Snapshot: s, Now: now, store: s.Store()}
}

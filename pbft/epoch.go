package pbft

import "bytes"

// ClusterKeyspace is the keyspace of operations on the cluster itself. A batch
// with such a request may end the epoch.
var ClusterKeyspace = []byte{0}

// mayEnd reports whether executing the batch may end the epoch.
func (b *batch) mayEnd() bool {
	for _, q := range b.requests {
		if bytes.Equal(q.Keyspace, ClusterKeyspace) {
			return true
		}
	}
	return false
}

// onEnded goes on after a batch that might have ended the epoch, or does not:
// then nothing above it ever executes here, and no request is waited for.
func (r *Replica) onEnded(in Ended) {
	if in.Seq == r.undecided {
		r.undecided = 0
	}
	if in.Over {
		r.over = true
		r.event(Event{Kind: EventOver, Peer: -1, Seq: in.Seq})
		return
	}
	r.execute()
}

package holdings

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/heapwalk"
)

// outside are the replicated state with its caches, the last slot's results, the control plane, and what a host's driver gives it.
var outside = []string{"internal/host.Store", "internal/host.Options", "internal/host.Outbox", "internal/host.Log", "internal/base/auth.Signer", "internal/base/auth.Verifier",
	"internal/host/exec.Options", "internal/host/exec.Outcome", "internal/host/exec.derived",
	"internal/host/local.Policy",
	"internal/state", "internal/cluster/directory", "internal/cluster/group", "machine"}

// Auditor checks the replicas of one run.
type Auditor struct {
	walker    *heapwalk.Walker
	certified map[wire.Digest]bool // batches that a quorum has prepared; bounded by the run
	found     *inventory           // by the walk under way
}

// inventory is what one replica holds. Its lists have no fixed order.
type inventory struct {
	cfg      *message.Config
	core     *pbft.Replica
	frames   []*wire.Frame // other than requests and evidence
	requests []*message.Request
	reads    map[auth.PublicKey]int // bytes by client
	evidence [quorum.MaxN]int       // bytes by culprit
	fetches  int                    // of state
	excess   []string               // the bounds that are broken
}

// New makes an Auditor.
func New() *Auditor {
	a := &Auditor{walker: heapwalk.New(outside...), certified: map[wire.Digest]bool{}}
	heapwalk.On(a.walker, func(r *pbft.Replica) bool {
		a.found.core = r
		return true
	})
	account(a, func(in *inventory, f *wire.Frame) { in.frames = append(in.frames, f) })
	account(a, func(in *inventory, q *message.Request) { in.requests = append(in.requests, q) })
	account(a, func(in *inventory, _ *message.StateFetch) { in.fetches++ })
	account(a, func(in *inventory, r *pbft.Reading) {
		for _, op := range r.Read.Ops {
			in.reads[r.Client] += len(op)
		}
	})
	account(a, func(in *inventory, e *message.Evidence) {
		for _, f := range e.Frames {
			in.evidence[e.Culprit] += len(f.Raw())
		}
	})
	return a
}

// account gives the values of a type a bound of their own.
func account[T any](a *Auditor, add func(*inventory, *T)) {
	heapwalk.On(a.walker, func(v *T) bool {
		add(a.found, v)
		return false
	})
}

// Event must be told the events of every replica, faulty ones included.
func (a *Auditor) Event(e pbft.Event) {
	if e.Kind == pbft.EventPrepared {
		a.certified[e.Digest] = true
	}
}

// Check describes a bound that a host exceeds between two rounds, or returns "". cfg is that of its present epoch.
func (a *Auditor) Check(h *host.Host, cfg *message.Config) string {
	in := &inventory{cfg: cfg, reads: map[auth.PublicKey]int{}}
	a.found = in
	other := a.walker.Size(h)
	if in.core == nil { // it has been replaced
		return ""
	}
	in.checkPeers()
	in.checkContent(a.certified)
	for _, client := range sortedKeys(in.reads) {
		in.limit(in.reads[client], cfg.Params.ClientSize, "bytes of reads for client %x", client[:4])
	}
	in.limit(in.fetches, fetchesPerPeer*quorum.MaxN, "state fetches")
	in.limit(other, fixedBytes+len(cfg.Members)*(peerBytes+slotBytes*int(cfg.Params.Log))+frameBytes*(len(in.frames)+len(in.requests)), "bytes outside frames")
	if len(in.excess) == 0 {
		return ""
	}
	return slices.Min(in.excess)
}

const (
	// The bound on everything but frames.
	fixedBytes = 640 << 10 // mostly the digests of verified frames
	peerBytes  = 128 << 10 // announcements, claims and the record of retransmissions
	slotBytes  = 384       // for each member
	frameBytes = 1 << 10   // its decoded form, and the entries that index it

	fetchesPerPeer = 4
	voteBytes      = 4 + wire.SignedOverhead + 80 // the longest vote, a checkpoint, within a list
)

func (in *inventory) limit(have, most int, format string, args ...any) {
	if have > most {
		in.excess = append(in.excess, fmt.Sprintf("holds %d %s, where %d are allowed", have, fmt.Sprintf(format, args...), most))
	}
}

// checkPeers charges frames to their authors. A kind that is not listed may not be kept at all.
func (in *inventory) checkPeers() {
	n, q, log := len(in.cfg.Members), in.cfg.Size().Quorum(), int(in.cfg.Params.Log)
	changes := n + 2*q // the newest of each member, and those of two NewViews
	votes := map[message.Kind]int{
		message.KindPrePrepare: (changes + 6) * log,
		message.KindPrepare:    (changes + 6) * log,
		message.KindCommit:     2 * log, // its own, which wait for a sync
		message.KindCheckpoint: changes + 2*log,
		message.KindViewChange: (q + 2) * q * (log + 2),
		message.KindNewView:    2 * (log + q),
	}
	type share struct {
		author uint16
		kind   message.Kind
	}
	held := map[share]int{}
	var shares []share
	for _, f := range in.frames {
		if s := (share{f.Author, message.Kind(f.Kind)}); s.kind != message.KindBatch {
			if held[s] == 0 {
				shares = append(shares, s)
			}
			held[s] += len(f.Raw())
		}
	}
	for _, s := range shares {
		in.limit(held[s], votes[s.kind]*voteBytes, "bytes of %s frames for replica %d", s.kind, s.author)
	}
	for id := range n {
		in.limit(in.evidence[id], message.MaxBook/n, "bytes of evidence against replica %d", id)
	}
}

func sortedKeys[K ~[32]byte, V any](m map[K]V) []K {
	return slices.SortedFunc(maps.Keys(m), func(a, b K) int { return bytes.Compare(a[:], b[:]) })
}

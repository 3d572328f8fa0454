package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
)

const (
	hedgeDelay   = 200 * time.Millisecond // beyond two round trips, after which the next replica is asked too
	avoidFailed  = time.Second            // for a replica that had no proof when another had one
	avoidSilent  = 10 * time.Second       // for one that another has overtaken
	silenceLimit = 2 * time.Second        // after which a round ends if any other replica has answered
)

var (
	errInvalidProof = errors.New("its proof is invalid")
	errNoHeaderYet  = errors.New("its checkpoint is older than the shard")
	errNeedsAllKeys = errors.New("it gives proofs only to a user who may read all keys")
	errSilent       = errors.New("it has not answered in time")
)

// proofRound asks each member at most once for the proof of one query.
type proofRound struct {
	*verifiedRead
	query   *control.Query
	members *conn.Members

	pending []int // seats that were asked and have not answered
	failed  []int // seats without an acceptable proof

	received int // bytes of the last valid proof

	temporary bool      // another round may succeed
	early     bool      // a newer checkpoint is worth waiting for
	stale     bool      // a proof was too old
	refusals  []kv.Code // of the store, each according to one replica
}

func (r *proofRound) isolated() bool { return r.c.conn.Router.Isolated(r.members) }

// preferQuorum reports whether a correct replica has failed, and a quorum read is possible.
func (r *proofRound) preferQuorum() bool {
	return r.mayFallBack() && len(r.failed) >= r.members.Config.Size().Weak() && !r.isolated()
}

func (r *proofRound) run(ctx context.Context) (proof.Read, bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seats := r.c.conn.Nearest(ctx, r.members)
	r.temporary = len(seats) == 0
	answers := make(chan proofAnswer, len(seats))
	fetcher := &proofFetcher{keyspace: r.c.conn, members: r.members, query: r.query, machine: r.machine, paged: r.paged, known: r.receipt.signers}
	var asked time.Time // the last of pending
	for over, arriving := false, false; !over && len(seats)+len(r.pending) > 0 && !r.preferQuorum(); {
		wait, last := silenceLimit, len(seats) == 0
		if arriving {
			wait, arriving = hedgeDelay, false
		} else if !last {
			seat := seats[0]
			seats, r.pending, asked = seats[1:], append(r.pending, seat), time.Now()
			wait = hedgeDelay + 2*r.members.Peers[seat].RoundTrip()
			go func() {
				a, began := proofAnswer{seat: seat}, time.Now()
				a.err = fetcher.fetch(ctx, &a)
				a.took = time.Since(began)
				answers <- a
			}()
		}
		select {
		case a := <-answers:
			r.pending = slices.DeleteFunc(r.pending, func(seat int) bool { return seat == a.seat })
			r.c.conn.Router.Proved(r.members.Peers[a.seat], a.size, a.took)
			if a.err == nil {
				r.received = a.size
			}
			if r.early = r.awaits(&a); r.early {
				return proof.Read{}, false
			}
			if err := r.judge(ctx, &a); err != nil {
				r.failed = append(r.failed, a.seat)
				r.skip(a.seat, err)
				continue
			}
			r.finish(&a)
			return a.read, true
		case <-time.After(wait):
			arriving = r.c.conn.Router.Expects(ctx, r.members.Peers[r.pending[len(r.pending)-1]].Link, asked)
			over = last && !arriving && (r.temporary || r.stale)
		case <-ctx.Done():
			over = true
		}
	}
	for _, seat := range r.pending {
		r.skip(seat, errSilent)
	}
	return proof.Read{}, false
}

// awaits reports whether VerifyOptions.AwaitCheckpoint puts off a valid answer.
func (r *proofRound) awaits(a *proofAnswer) bool {
	if a.err != nil || r.pages > 0 || !time.Now().Before(r.awaitUntil) || r.isolated() {
		return false
	}
	r.awaited = cmp.Or(r.awaited, a.newest)
	return a.read.Version < r.awaited
}

// judge returns why an answer is not acceptable.
func (r *proofRound) judge(ctx context.Context, a *proofAnswer) error {
	if a.err != nil {
		return a.err
	}
	if !r.c.conn.StillOwner(r.members.Config.Group) {
		return control.ProofNotServed
	}
	tooOld := r.c.conn.Fresh.Accept(r.mark, a.read, r.options.MaxAge, r.options.AllowLag)
	if r.paged { // a newer state may know the user or the revision, so an old state's refusal does not count
		if result, err := kv.DecodeResult(a.read.Result); result.Code == kv.CodeNoShard {
			return errNoHeaderYet
		} else if tooOld == nil && err == nil && result.Code != kv.CodeOK && result.Code != kv.CodeCompacted {
			return result.Code
		}
	}
	return tooOld
}

// skip records why a replica's answer is not used.
func (r *proofRound) skip(seat int, err error) {
	status, _ := errors.AsType[control.ProofStatus](err)
	r.temporary = r.temporary || status.Temporary() || errors.Is(err, errSilent) || errors.Is(err, errNoHeaderYet) || errors.Is(err, proof.ErrEpoch) || errors.Is(err, proof.ErrLineage) || errors.Is(err, proof.ErrUnprovenOwner)
	r.needsAllKeys = r.needsAllKeys || errors.Is(err, errNeedsAllKeys)
	r.stale = r.stale || errors.Is(err, proof.ErrStale)
	if code, ok := errors.AsType[kv.Code](err); ok {
		r.refusals = append(r.refusals, code)
	}
	s := SkippedReplica{r.members.IDs[seat], err.Error(), errors.Is(err, errInvalidProof)}
	if s.Invalid {
		r.c.conn.Router.Suspect(r.members.Config.Members[seat])
	}
	if at := slices.IndexFunc(r.report.Skipped, func(x SkippedReplica) bool { return x.Node == s.Node }); at < 0 {
		r.report.Skipped = append(r.report.Skipped, s)
	} else if !r.report.Skipped[at].Invalid && !errors.Is(err, errSilent) {
		r.report.Skipped[at] = s
	}
}

// refusal returns the code that f+1 replicas have given, or all that were asked.
func (r *proofRound) refusal() kv.Code {
	votes := map[kv.Code]int{}
	for _, code := range r.refusals {
		if votes[code]++; votes[code] >= min(len(r.failed)+len(r.pending), r.members.Config.Size().Weak()) {
			return code
		}
	}
	return kv.CodeOK
}

// finish records the accepted answer, and demotes the replicas that were preferred in vain.
func (r *proofRound) finish(a *proofAnswer) {
	m, v := r.members, &r.report
	for _, seat := range r.failed {
		r.c.conn.Router.Avoid(m.Peers[seat], avoidFailed)
	}
	for _, seat := range r.pending {
		if m.Peers[seat].RoundTrip() <= m.Peers[a.seat].RoundTrip() {
			r.c.conn.Router.Avoid(m.Peers[seat], avoidSilent)
			r.skip(seat, errSilent)
		}
	}
	v.Skipped = slices.DeleteFunc(v.Skipped, func(s SkippedReplica) bool { return s.Node == m.IDs[a.seat] && !s.Invalid })
	if v.ProofBytes += a.size; r.pages == 0 {
		v.Proven, v.Node, v.Group, v.Time = true, m.IDs[a.seat], m.Config.Group, time.UnixMilli(a.read.Time).UTC()
	}
	if r.query.Receipt {
		r.receipt.add(r.query, m.Config.Group, a.page)
	}
}

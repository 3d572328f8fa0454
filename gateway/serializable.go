package gateway

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// AllowStaleReads gives serializable ranges the guarantee of [client.Client.GetStale], so that the nearest f+1 replicas
// can answer them. Options.VerifiedReads takes precedence. A maxAge that is not positive allows none. Call it before Serve.
//
// The bound also holds while there is no quorum: these ranges then fail, where they would otherwise be verified reads of any age.
func (g *Gateway) AllowStaleReads(maxAge time.Duration) { g.staleReads = maxAge }

// rangePages reads a range, all at one revision.
func (g *Gateway) rangePages(ctx context.Context, c *client.Client, op kv.Range, serializable bool, yield func(*pb.ResponseHeader, kv.RangeReply) error) error {
	if !serializable {
		p := page{counts: &g.counts, op: op, yield: func(part kv.RangeReply, revision int64) error { return yield(g.at(revision), part) }}
		return p.done(c.Pages(ctx, p.read(), p.part))
	}
	r := serializableRead{g: g, c: c}
	r.page = page{counts: &g.counts, op: op, yield: func(part kv.RangeReply, revision int64) error {
		r.started = true
		return yield(g.at(revision), part)
	}}
	return r.page.done(r.run(ctx))
}

// serializableRead is a range that one replica may answer with a proof.
type serializableRead struct {
	g       *Gateway
	c       *client.Client
	page    page
	started bool // a part was passed on, so no other source may take over
}

func (r *serializableRead) run(ctx context.Context) error {
	if r.g.o.VerifiedReads {
		if err := r.byProof(ctx, client.VerifyOptions{AllowLag: true, ProofOnly: r.g.quorum.lost()}); r.started || !errors.Is(err, client.ErrDenied) {
			return err
		}
		return r.byQuorum(ctx, false)
	}
	if r.g.staleReads > 0 {
		return r.byQuorum(ctx, false) // a proof may be older than the bound
	}
	// A probe suspects an outage sooner than the monitor, but may be wrong. Until the
	// monitor agrees, a proof must cover everything that this gateway has seen.
	err := r.byQuorum(ctx, true)
	if errors.Is(err, rpctypes.ErrGRPCNoLeader) && !r.g.quorum.lost() {
		if err = r.byProof(ctx, client.VerifyOptions{ProofOnly: true}); !r.started {
			err = r.byQuorum(ctx, false)
		}
	}
	if !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		return err
	}
	if err = r.byProof(ctx, client.VerifyOptions{ProofOnly: true, AllowLag: true}); errors.Is(err, client.ErrDenied) {
		return rpctypes.ErrGRPCNoLeader // the gateway's key lacks the right to proofs
	}
	return err
}

func (r *serializableRead) byProof(ctx context.Context, o client.VerifyOptions) error {
	_, err := r.c.PagesVerified(ctx, r.page.op, o, r.page.part)
	return err
}

// byQuorum returns "no leader" if, before the first part, the quorum is lost or a probe fails.
// A stale read counts as one by quorum, because it needs a recent answer of one.
func (r *serializableRead) byQuorum(ctx context.Context, probe bool) error {
	if r.g.quorum.lost() {
		return rpctypes.ErrGRPCNoLeader
	}
	reading, cancel := context.WithCancel(ctx)
	defer cancel()
	outage, suspect := context.WithCancel(r.g.quorum.current())
	defer suspect()
	keepReading := context.AfterFunc(outage, cancel)
	if probe {
		defer time.AfterFunc(probeDelay, func() {
			if !r.g.quorumReachable(reading) {
				suspect()
			}
		}).Stop()
	}
	err := r.c.PagesStale(reading, r.page.op, r.g.staleReads, func(part kv.RangeReply, revision int64) error {
		if !r.started && !keepReading() {
			return rpctypes.ErrGRPCNoLeader
		}
		return r.page.part(part, revision)
	})
	if !r.started && outage.Err() != nil && ctx.Err() == nil {
		return rpctypes.ErrGRPCNoLeader
	}
	return err
}

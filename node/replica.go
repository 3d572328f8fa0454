package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// replica is what the process holds for one group, as a member or as a learner. It
// implements multihost.Resources. The loop lock guards it.
type replica struct {
	node   *Node
	first  *message.Config // of the group's first epoch
	store  *store
	shares int // into which the memory budget was divided when the store opened
	worker *worker
	reads  *readWorkers
	log    *slog.Logger

	copyLoggedAt time.Time
	latencies    latencies

	// A learner has none of these.
	host       *host.Host
	failure    error                    // of opening it
	cfg        *message.Config          // of the current epoch
	conf       *placement.Configuration // likewise
	seat       int                      // likewise; -1 once it is replaced
	members    []*peer                  // by seat
	filer      *filer                   // nil: evidence is kept in memory only
	truncated  message.Seq              // the stable checkpoint when the WAL was last truncated
	damage     string                   // as it was logged last
	divergence pbft.Divergence          // likewise
	disputed   message.Seq              // likewise
	save       lastSave
	wal        countedLog
}

func (r *replica) Options() host.Options {
	n := r.node
	founder := func(key auth.PublicKey) bool { return n.folder.Founding.Policy.Client(key) != nil }
	return host.Options{Rules: n.folder.Rules, Allowed: founder, Machine: n.o.Machine, Sessions: host.DefaultSessions(), Query: r.query,
		Store: r.store.rows, Journal: n.disk.memory.WriteBuffers(r.shares), Migrate: n.o.migrate, Event: r.event, Record: r.record, Beside: r.worker.do,
		Tentative: isStateless(n.o.Machine), Changes: changeSource(n.o.Machine), AcceptRollback: n.o.AcceptRollback,
		InTurn: func(work func()) func() { return r.worker.inTurn(work, max(r.seat, 0), cmp.Or(r.cfg, r.first).Size()) }}
}

// isStateless reports whether a machine may execute tentatively. kv.Machine has no marker method,
// because the machines that embed it would inherit that, whatever else they do.
func isStateless(m machine.Machine) bool {
	switch m.(type) {
	case kv.Machine, *kv.Machine, machine.Stateless:
		return true
	}
	return false
}

// changeSource returns nil unless a machine is the key-value store itself. One that embeds it may
// have access rules of its own in Read, which a subscription would bypass. Its watchers poll instead.
func changeSource(m machine.Machine) changes.Source {
	switch m.(type) {
	case kv.Machine, *kv.Machine:
		return kv.Machine{}.ChangeSource()
	}
	return nil
}

// Start recovers the host from the WAL's records and the store.
func (r *replica) Start(o host.Options, rec host.Recovery) (*host.Host, error) {
	n := r.node
	if r.first.Group == 0 {
		host.KeepClosings(r.first, o.Store, n.folder.Epochs)
	}
	var records [][]byte
	err := rec.Records(func(record []byte) error { records = append(records, record); return nil })
	if err != nil {
		return nil, err
	}
	newest := host.Newest(r.first, o.Store, records)
	if r.filer, o.Evidence, err = openFiler(n.o.FS, datadir.GroupDir(n.o.Dir, r.first.Group), message.NewOpener(newest, auth.Ed25519{}), newest, n.folder.Directory.Snapshot, r.log); err != nil {
		r.log.Warn("evidence is kept in memory only", "error", err)
	}
	r.wal.Log, o.Log = o.Log, &r.wal
	r.beginAudit(&o)
	if n.core == nil {
		r.host, err = n.machine.openHost(n.disk, o, rec)
	} else {
		r.log.Info("joining a group", "epoch", newest.Epoch)
		r.host, err = host.Open(o, rec)
	}
	switch {
	case errors.Is(err, host.ErrNotMember):
		r.failure = n.folder.replaced(r.cfg.Members)
	case err != nil:
		r.failure = errors.Join(err, o.Store.Err())
	default:
		for _, e := range o.Evidence {
			if e.Charge.Signed() { // an older build, or a crash, may have left it without an accusation or a conviction
				o.Record(e, nil)
			}
		}
		r.host.Plane().OnWork(func(client auth.PublicKey, units int) { n.scheduler.Charge(client, units) })
		r.host.Plane().OnLimit(func(limit control.Limit, client auth.PublicKey) {
			n.monitor.limits.reached(r.log, limit, client)
			if limit == control.LimitWriteRate {
				n.scheduler.Paced()
			}
		})
		r.host.Plane().OnStuckDeadline(stuckDeadlineLogger(r.log))
		r.host.Plane().SetSubscriberLinks(n.peers.subscriberLinked)
		r.host.Plane().SetShares(n.countRequest)
		r.host.Plane().SetContention(func(client auth.PublicKey) bool { return n.scheduler.Contended(client) })
		r.host.Plane().SetReadWorkers(cap(r.reads.slots), r.reads.start)
	}
	return r.host, r.failure
}

// Enter follows the host into an epoch.
func (r *replica) Enter(cfg *message.Config, conf *placement.Configuration, out host.Outbox) host.Outbox {
	n, starting := r.node, r.cfg == nil
	signer := auth.NewSigner(n.folder.Key)
	r.cfg, r.conf, r.seat, r.store.replicated = cfg, conf, slices.Index(cfg.Members, signer.Public()), cfg.Size() > 1
	if !starting {
		r.log.Info("membership changed", "epoch", cfg.Epoch, "after_seq", uint64(cfg.Base.Seq))
	}
	if cfg.Group == 0 {
		n.keepEpochs(r)
	}
	if n.relink(); r.seat < 0 || n.o.Behave == nil {
		return out
	}
	out, err := n.o.Behave(cfg, r.seat, signer, out, n.after)
	if err != nil {
		panic("node: Options.Behave failed: " + err.Error())
	}
	return out
}

var errOutvoted = errors.New("this replica's state differs from the one that a quorum has signed: it runs another program than the others, the state machine is not deterministic, or its hardware is faulty; " +
	"start it with the others' program, and if that fails or `tagma status` shows a conviction, replace it with `tagma node replace`; see " + control.DivergenceSteps)

// halted turns a halt of the protocol into the error that stops the node.
func (n *Node) halted(why message.Reason) error {
	switch why {
	case message.ReasonNone:
		return nil
	case message.ReasonAmnesia:
		return fmt.Errorf("peers hold votes of this replica that are missing from its WAL: %w", ErrAmnesia)
	case message.ReasonReplaced:
		if r := n.replica(0); r != nil && r.cfg != nil {
			return n.folder.replaced(r.cfg.Members)
		}
		return n.folder.replaced(nil)
	case message.ReasonDiverged:
		return errOutvoted
	default:
		return fmt.Errorf("the replica stopped: %s; compare the replicas with: tagma status", why)
	}
}

// event counts and logs an event of the protocol.
func (r *replica) event(e pbft.Event) {
	r.node.monitor.happened(e)
	level := slog.LevelDebug
	switch e.Kind {
	case pbft.EventLeft, pbft.EventEntered, pbft.EventJoined:
		level = slog.LevelInfo
	case pbft.EventEvidence, pbft.EventBehind, pbft.EventHalted:
		level = slog.LevelWarn
	case pbft.EventInstalled:
		level = slog.LevelInfo
		s := r.host.Transfers()
		r.log.Info("state transfer finished (totals since start)", "bytes", s.Bytes, "nodes", s.Nodes, "rows", s.Rows, "compared", s.Looked)
	}
	ctx := context.Background()
	if r.log.Enabled(ctx, level) {
		r.log.Log(ctx, level, e.Kind.String(), "view", uint64(e.View), "seq", uint64(e.Seq), "reason", e.Reason.String(), "replica", e.Peer)
	}
}

func (r *replica) Close(release func()) {
	n := r.node
	r.worker.close()
	r.reads.close()
	if r.host != nil {
		r.failure = cmp.Or(r.failure, r.host.Err())
		n.closed.add(r.first.Group, r.host)
	}
	if release(); r.filer != nil {
		r.filer.close()
	}
	if r.host != nil && r.failure == nil && n.folder.Directory.Group(r.first.Group).Condemned() {
		_, r.failure = r.store.rows.Flush() // see multihost.Resources
	}
	n.disk.closeStore(r.store, r.failure)
	if n.replicas = slices.DeleteFunc(n.replicas, func(x *replica) bool { return x == r }); !n.over {
		n.relink()
	}
}

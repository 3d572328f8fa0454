package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/clusterdir"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// replica is this node's part in one group: the host, and all other state that a second
// group would need again. It shares the process's disk, peers, scheduler and monitor.
// The loop lock guards it.
type replica struct {
	first   *pbft.Config             // of the genesis
	cfg     *pbft.Config             // of the current epoch
	conf    *placement.Configuration // likewise
	host    *host.Host
	machine *machineGuard
	worker  *worker
	filer   *filer // nil: evidence is kept in memory only
	outbox  outbox
	// front is what the host sends to: outbox, or in a demo the misbehaviour that wraps it.
	front     struct{ host.Outbox }
	truncated pbft.Seq // the stable checkpoint when the WAL was last truncated
	log       *slog.Logger
	monitor   *monitor
}

// open recovers the host from the WAL's records and the store. o holds the options that
// belong to the process.
func (r *replica) open(o host.Options, f *folder, d *disk, records [][]byte, fresh bool) (err error) {
	if o.First, err = f.genesis.First(); err != nil {
		return err
	}
	if o.Founding, err = clusterdir.Founding(f.genesis); err != nil {
		return err
	}
	o.Config, o.Protocol, o.Sessions = r.first, f.genesis.Protocol, host.DefaultSessions()
	o.Store, o.Log, o.Outbox, o.Event, o.Beside = d.rows, d.wal, &r.front, r.event, r.worker.do
	o.InTurn = func(work func()) func() { return r.worker.inTurn(work, f.id, r.first.Size()) }
	host.KeepClosings(r.first, d.rows, f.epochs)
	newest := host.Newest(r.first, d.rows, records)
	if r.filer, o.Evidence, err = openFiler(d.fsys, d.dir, pbft.NewOpener(newest, auth.Ed25519{}), newest, r.log); err != nil {
		r.log.Warn("evidence is kept in memory only", "error", err)
	} else {
		o.Record = r.filer.record
	}
	r.host, err = r.machine.openHost(d, o, host.Recovery{
		Records: replayOf(records),
		Clean:   clean(d.wal, fresh), Boot: d.wal.Boot(), Next: d.wal.Next(), Epochs: f.chain(fresh),
	})
	return err
}

// replayOf returns a host.Recovery's Records for records that are in memory.
func replayOf(records [][]byte) func(yield func([]byte) error) error {
	return func(yield func([]byte) error) (err error) {
		for i := 0; i < len(records) && err == nil; i++ {
			err = yield(records[i])
		}
		return err
	}
}

// enter follows the host into an epoch, whose replicas run on members.
func (r *replica) enter(cfg *pbft.Config, conf *placement.Configuration, members []*peer) {
	r.cfg, r.conf, r.outbox.members, r.front.Outbox = cfg, conf, members, &r.outbox
}

// poll tells the host of background work that has finished and of peers that have reconnected.
func (r *replica) poll() {
	for ; r.worker.ran.Load() > 0; r.worker.ran.Add(-1) {
		r.host.Ran()
	}
	for id, x := range r.outbox.members {
		if x.reconnected.Swap(false) {
			r.host.LinkUp(id)
		}
	}
}

// flushed tells the host that the store is durable up to a step.
func (r *replica) flushed(rows machine.Rows, applied uint64) error {
	if err := r.machine.fetched(rows); err != nil {
		return err
	}
	r.host.Flushed(applied)
	r.log.Info("store flushed", "applied", applied)
	return nil
}

// halted turns a halt of the protocol into the error that stops the node.
func (r *replica) halted(f *folder) error {
	switch why := r.host.Halted(); why {
	case pbft.ReasonNone:
		return nil
	case pbft.ReasonAmnesia:
		return fmt.Errorf("peers hold votes of this replica that are missing from its WAL: %w", ErrAmnesia)
	case pbft.ReasonReplaced:
		return f.replaced(r.conf)
	case pbft.ReasonDiverged:
		return errors.New("this replica's state differs from what f+1 others signed; replace it with: tagma node replace")
	default:
		return fmt.Errorf("the replica stopped: %s; compare the replicas with: tagma status", why)
	}
}

// event counts and logs an event of the protocol.
func (r *replica) event(e pbft.Event) {
	r.monitor.happened(e)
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

func (r *replica) close() {
	r.worker.close()
	if r.host != nil {
		r.host.Close()
	}
	if r.filer != nil {
		r.filer.close()
	}
}

// outbox routes the frames of one replica over the links of the process.
type outbox struct {
	members   []*peer // by replica number in the current epoch
	peers     *peers
	scheduler *scheduler
}

// ToReplica implements host.Outbox.
func (o *outbox) ToReplica(id int, f *wire.Frame) { o.peers.toPeer(o.members[id], f) }

// ToClient implements host.Outbox.
func (o *outbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	o.scheduler.toClient(transport.Key(key), f)
	o.peers.toClient(transport.Key(key), f)
}

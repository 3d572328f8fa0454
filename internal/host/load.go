package host

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// onDisk is what a replica's disk holds, before its rows are opened.
type onDisk struct {
	state    *localState
	epochs   epochChain
	logs     []*pbft.Restore // what the core recorded in each of the epochs
	compared bool            // the log names a state of this key's own that was durable
	flushed  uint64          // the slot of that state
}

// load reads the log and the group's record. It hands the core's records to their epoch
// through restore. With ErrRowsLost the rest of what it returns is good.
func load(o Options, rec Recovery, restore func(*pbft.Restore, []byte) error) (*onDisk, error) {
	if o.First == nil {
		o.First = &placement.Configuration{Epoch: o.Config.Epoch}
		for _, key := range o.Config.Members {
			o.First.Nodes = append(o.First.Nodes, placement.Node{Key: key})
		}
	}
	d := &onDisk{state: newLocalState(&o), logs: []*pbft.Restore{{Config: o.Config}}}
	d.epochs.add(&epoch{cfg: o.Config, conf: o.First}, 0)
	var flushed uint64 // the slot up to which the rows are durable
	err := rec.Records(func(record []byte) error {
		if p, ok := flushMark(record); ok {
			flushed = p
			return nil
		}
		if e, ok, err := readEpoch(o.Config, record); ok || err != nil {
			if err == nil {
				d.epochs.add(e, 0)
				d.logs = append(d.logs, &pbft.Restore{Config: e.cfg})
			}
			return err
		}
		return restore(d.logs[len(d.logs)-1], record)
	})
	if err != nil {
		return nil, err
	}
	d.state.damaged = engine.Damaged(o.Store)
	if err := d.state.loadRecord(); err != nil {
		return nil, err
	}
	d.compared = flushed > 0
	d.flushed = flushed
	if d.state.damaged {
		return d, fmt.Errorf("%w (it is damaged, and its repair is unfinished)", ErrRowsLost)
	}
	if o.Store.Applied() < flushed {
		return d, fmt.Errorf("%w (rows at slot %d, log says %d)", ErrRowsLost, o.Store.Applied(), flushed)
	}
	return d, nil
}

// executor returns the Executor of the state, in the first epoch.
func (d *onDisk) executor(o *Options) *exec.Executor {
	options := exec.Options{Machine: o.Machine, Verifier: o.Verifier, Sessions: exec.SessionLimits(o.Sessions),
		Founded: o.Protocol, Founding: o.Founding, Allowed: o.Allowed, Membership: o.Rules, Audit: o.Audit}
	return exec.New(options, &d.state.State, d.epochs.known[0].forExecution())
}

// newHost joins the parts of a Host.
func newHost(o Options, rec Recovery, disk *onDisk) *Host {
	h := &Host{o: o, boot: rec.Boot, state: disk.state, exec: disk.executor(&o), epochs: disk.epochs,
		endpoint: endpoint{cfg: o.Config, outbox: o.Outbox, onEvent: o.Event},
		barrier:  syncBarrier{log: o.Log, synced: rec.Next - 1, last: rec.Next - 1}}
	h.local, h.ahead = local.New(h.exec), local.NewReadAhead(h.exec, o.Changes)
	h.reader = reads.New(h.exec, &h.local.Accounts, o.Changes)
	h.state.hashed, h.renews = h.hashed, h.local.Renews
	h.stateSync = stateSync{at: &h.endpoint, state: h.state, boot: rec.Boot, preempt: h.enter, basic: o.Founding == nil, copies: new(flow.Copies)}
	if !h.stateSync.basic {
		h.state.owner = o.Signer.Public()
	}
	h.serving = serving{at: &h.endpoint, state: h.state, sync: &h.stateSync, copies: h.stateSync.copies}
	h.prover = prover{at: &h.endpoint, state: h.state, sync: &h.stateSync, exec: h.exec, reader: h.reader,
		local: h.local, deferral: &h.deferral}
	h.backlog = backlog{at: &h.endpoint, state: h.state, local: h.local}
	h.watchers = watchers{at: &h.endpoint, state: h.state, exec: h.exec, reader: h.reader, local: h.local}
	h.subscriptions = newSubscriptions(&h.endpoint, h.state, h.exec, h.reader, h.local, o.Changes)
	h.reads = indexedReads{at: &h.endpoint, state: h.state, sync: &h.stateSync, exec: h.exec, reader: h.reader,
		local: h.local, workers: 1}
	return h
}

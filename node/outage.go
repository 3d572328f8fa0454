package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/transport"
)

// maxReportState bounds message.Report.State, in bytes.
const maxReportState = 255

// keyRefusal is the reason for which group 0 has refused a node's new key.
type keyRefusal struct{ reason string }

func (r *keyRefusal) Error() string { return r.reason }

// reportLostWAL tells the operator that a node cannot start because its WAL is lost or
// corrupt; cause is the error of Start. The node needs a quorum of the others to rejoin,
// which may never come. So until stop is called it answers the probes of `tagma status`
// with the cause. It signs nothing and accepts no other replica.
//
// It reports a refusal of its new key, once there is one, in place of the need for a quorum.
func reportLostWAL(o Options, cause error, refusal *atomic.Pointer[keyRefusal]) (stop func()) {
	f, err := openFolder(o.Dir)
	if err != nil || !errors.Is(cause, ErrAmnesia) || !f.Genesis.Renewal {
		return func() {} // Join does not wait, or not for this reason
	}
	problem, path := "missing or outdated", dirLog
	var corrupt *storage.CorruptError
	if errors.As(cause, &corrupt) {
		problem, path = "corrupt", filepath.Join(dirLog, filepath.Base(corrupt.File))
	}
	const next = "rejoining needs a quorum of other nodes; without one, run `tagma recover`"
	o.Log.Error("the WAL is "+problem+"; "+next, "file", filepath.Join(o.Dir, path))
	state := func() string {
		obstacle := next
		if why := refusal.Load(); why != nil {
			obstacle = "it cannot rejoin: " + why.Error()
		}
		text := fmt.Sprintf("down: its WAL is %s (%s); %s", problem, path, obstacle)
		return text[:min(len(text), maxReportState)]
	}
	if stop, err = serveState(o, f, state); err != nil {
		o.Log.Warn("cannot answer status probes while rejoining", "error", err)
		return func() {}
	}
	return stop
}

// serveState answers every probe of a client with state, until stop is called.
func serveState(o Options, f *folder, state func() string) (stop func(), err error) {
	cfg, cfgErr := f.Genesis.Config()
	p, err := newPeers(o, f, newMonitor(nil), func() {})
	if err := errors.Join(cfgErr, err); err != nil {
		return nil, err
	}
	p.update(nil, &directory.Snapshot{Head: f.Directory.Head, Policy: f.Directory.Policy}) // no node is admitted
	if err := p.serve(o, f); err != nil {
		return nil, err
	}
	stopped := make(chan struct{})
	go func() {
		for {
			select {
			case <-p.inbox.Ready():
				for _, r := range p.inbox.Drain(nil, 16) {
					answerProbe(r, *cfg, f, state())
				}
			case <-stopped:
				return
			}
		}
	}()
	return func() {
		_ = p.close() // if the port stays bound, the next Start says so
		close(stopped)
	}, nil
}

// answerProbe answers in the epoch of the client, which a node without a WAL may not know.
func answerProbe(r transport.Received, cfg message.Config, node *folder, state string) {
	f, err := wire.Decode(r.Frame)
	if err != nil || message.Kind(f.Kind) != message.KindProbe {
		return
	}
	g := node.Directory.Group(f.Group)
	if g == nil || !slices.Contains(g.Seats.Nodes, node.ID) {
		return
	}
	id := slices.Index(g.Seats.Nodes, node.ID)
	cfg.Group, cfg.Epoch = f.Group, f.Epoch
	if m, err := message.Decode(&cfg, f); err == nil {
		probe, _ := m.Probe()
		r.From.Send((&message.Report{Nonce: probe.Nonce, State: state}).Frame(&cfg, id).Raw())
	}
}

package node_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// commitGate holds back the Commits of slots that got tentative replies.
type commitGate struct {
	closed atomic.Bool
	slot   atomic.Uint64 // the highest with such a reply
	writes int
}

// gatedOutbox is one replica's part of a commitGate.
type gatedOutbox struct {
	host.Outbox
	gate     *commitGate
	cfg      *message.Config
	after    func(message.Ticks, func())
	answered message.Seq
}

func (g *commitGate) behave(cfg *message.Config, _ int, _ auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
	return &gatedOutbox{Outbox: next, gate: g, cfg: cfg, after: after}, nil
}

func (o *gatedOutbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	if m, err := message.Decode(o.cfg, f); err == nil && message.IsTentative(f) && o.gate.closed.Load() {
		p, _ := m.Reply()
		o.answered = p.Seq
		o.gate.slot.Store(max(o.gate.slot.Load(), uint64(p.Seq)))
	}
	o.Outbox.ToClient(key, f)
}

func (o *gatedOutbox) ToReplica(id int, f *wire.Frame) {
	m, err := message.Decode(o.cfg, f)
	if err != nil || m.Kind() != message.KindCommit || !o.gate.closed.Load() {
		o.Outbox.ToReplica(id, f)
		return
	}
	o.after(1, func() { // the reply follows the Commit
		if v, _ := m.Vote(); v.Seq == o.answered {
			o.ToReplica(id, f)
		} else {
			o.Outbox.ToReplica(id, f)
		}
	})
}

// put writes until a write is acknowledged that no replica has executed. The gate then stays closed.
func (g *commitGate) put(t *testing.T, writer, observer *client.Client) (key []byte, revision int64) {
	testcluster.Until(t, "a write that is not committed", func() bool {
		g.closed.Store(false)
		g.writes++
		key = fmt.Append(nil, "key", g.writes)
		_, _, err := observer.Get(t.Context(), key) // waits for the previous write
		g.closed.Store(true)
		var errPut error
		_, revision, errPut = writer.Put(t.Context(), kv.Put{Key: key})
		if err := errors.Join(err, errPut); err != nil {
			t.Fatal(err)
		}
		return !slices.ContainsFunc(observer.Probe(t.Context()), func(p client.Probe) bool {
			return p.Report == nil || uint64(p.Report.Executed) >= g.slot.Load()
		})
	})
	return key, revision
}

// Whatever begins after a write was acknowledged sees it, although no replica has executed it by then.
func TestTentativeWriteIsVisible(t *testing.T) {
	t.Parallel()
	params, genesis, gate, ctx := message.Defaults(), testcluster.Genesis(4), &commitGate{}, t.Context()
	params.Quiet, params.ViewTimeout = 10, params.ViewMax
	genesis.Demo, genesis.Params = true, files.NewGenesisParams(params)
	c := testcluster.Start(t, genesis, node.Options{Behave: gate.behave})
	relayed, operator := c.Options, c.Options
	operator.Key = c.Key("operator")
	relayed.Coordinators = []int{1}
	writer, other := testcluster.Connect(t, c.Options), testcluster.Connect(t, c.Options)
	for name, sees := range map[string]func(key []byte, revision int64) (bool, error){
		"a read": func(key []byte, _ int64) (bool, error) {
			_, found, err := other.Get(ctx, key)
			return found, err
		},
		"a receipt of the writer": func(key []byte, revision int64) (bool, error) {
			_, found, v, err := writer.GetVerified(ctx, key, client.VerifyOptions{Receipt: true})
			r, errReceipt := client.VerifyReceipt(c.Genesis, v.Receipt, nil)
			return found && errReceipt == nil && r.Revision == revision, errors.Join(err, errReceipt)
		},
		"a verified read of the writer": func(key []byte, _ int64) (bool, error) {
			_, found, _, err := writer.GetVerified(ctx, key, client.VerifyOptions{})
			return found, err
		},
		"the start of a watch": func(key []byte, revision int64) (bool, error) {
			changes := other.Watch(ctx, kv.Key(key), client.WatchOptions{})
			_, _, err := other.Put(ctx, kv.Put{Key: key})
			for r, errWatch := range changes {
				return r.Number == revision+1, errors.Join(err, errWatch)
			}
			return false, err
		},
		"the keyspace's usage": func([]byte, int64) (bool, error) {
			u, err := other.Usage(ctx)
			return uint64(u.Executed) >= gate.slot.Load(), err
		},
		"a lock-free transaction": func(key []byte, _ int64) (bool, error) {
			isAbsent := kv.Txn{Compares: []kv.Compare{kv.Absent(key)}}
			replies, err := other.Transact(ctx, other.Part(isAbsent), other.Keyspace("empty").Part(isAbsent))
			return err == nil && !replies[0].Succeeded, err
		},
		"a backup": func([]byte, int64) (bool, error) {
			s, err := node.BackupCluster(ctx, operator, filepath.Join(t.TempDir(), "backup"), nil)
			return err == nil && uint64(s.State.Seq) >= gate.slot.Load(), err
		},
	} {
		key, revision := gate.put(t, writer, other)
		opening := time.AfterFunc(50*time.Millisecond, func() { gate.closed.Store(false) })
		if seen, err := sees(key, revision); !seen || err != nil {
			t.Errorf("%s misses the write: %v", name, err)
		}
		opening.Stop()
	}
	gate.put(t, testcluster.Connect(t, relayed), other)
	c.StopAll()
	if s, err := node.Salvage(t.TempDir(), []string{c.NodeDir(2), c.NodeDir(3)}); err != nil || uint64(s.State.Seq) < gate.slot.Load() {
		t.Errorf("two survivors miss the write: %+v, %v", s, err)
	}
}

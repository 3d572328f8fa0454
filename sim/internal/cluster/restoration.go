package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Rows of a staged restore; see package host.
const (
	rowRestored   = 0xf0 // the only one that stays
	rowStaging    = 0xf2
	rowStagedPage = 0xf3
	rowEnlisted   = 5
)

// restoration is a staged restore of a bank's accounts. In the bank's history it is one event that
// writes them all, so the check of I21 also shows that nobody sees half of it.
type restoration struct {
	*bank
	*uploader
	surplus *keyspace // a shard that the backup lacks
	event   *event
	phase   directory.RestorePhase
	old     []*keyspace // those that still have their old data after the decision
}

// newRestoration opens a bank whose accounts lie in the keyspaces of one table, in three groups.
// Its journal is outside the table.
func (w *world) newRestoration(s setup) *restoration {
	s.keyspaces = 0
	w.found(s)
	add := func(group uint64, format string) *keyspace {
		for i := 0; ; i++ {
			if name := fmt.Appendf(nil, format, len(w.truth.spaces), i); w.truth.dir.Owner(name).ID == group {
				return w.truth.addNamed(name, w.truth.ledger(group))
			}
		}
	}
	home := add(1, "bank/tables/%d-%d/")
	shards := string(home.name) + strings.Repeat("a", shard.IDLength) + "-%d-%d"
	r := &restoration{uploader: &uploader{world: w, planned: []*keyspace{home, add(2, shards), add(0, shards), add(1, shards)}}}
	add(2, "journal-%d-%d")
	r.surplus = add(2, shards)
	r.bank = w.newBank(nil)
	r.tellers[0].send(r.surplus, kv.Put{Key: []byte("surplus")}, nil)
	w.await("the surplus shard", r.idle)
	r.event, w.truth.restore = r.history.begin("restore"), r
	r.plan(directory.RestoreKeyspaces{Target: home.name, Table: true, Source: home.name}, r.savedRows)
	return r
}

// savedRows returns the backup of a planned keyspace. Only all four together have the right total.
func (r *restoration) savedRows(i int) control.RestorePage {
	rows := storage.NewMemRows()
	put := func(a account, balance int64) {
		op := kv.Put{Key: a.key, Value: entry{balance, r.event.number, true}.encode()}
		kv.Machine{}.Execute(rows, machine.Call{Op: op.Encode(), Protocol: r.w.version})
	}
	put(r.accounts[2*i], openingBalance+[...]int64{1000, 2000, 4000, -7000}[i])
	put(r.accounts[2*i+1], openingBalance)
	put(r.memos[i], 0)
	return pageOf(rows)
}

// complete takes a staged restore to its end.
func (r *restoration) complete() {
	r.steer(directory.CompleteRestore)
	r.awaitEnd()
}

// awaitEnd also requires that all shards agree on the outcome.
func (r *restoration) awaitEnd() {
	w := r.w
	r.awaitCleanEnd()
	finished := r.phase == directory.RestoreFinished
	w.require(len(r.old) == 0 && finished == (len(r.surplus.pairs(kv.Key([]byte("surplus")))) == 0), "restore: it is %s, and some shards are not", r.phase)
}

// publish follows a new version of the directory. r may be nil.
func (r *restoration) publish(n *node) {
	if r == nil || r.w.truth.dir.Restore == nil || r.w.truth.dir.Restore.Phase == r.phase {
		return
	}
	w, all := r.w, append(slices.Clone(r.planned), r.surplus)
	locked := slices.ContainsFunc(all, func(k *keyspace) bool { return len(r.lockedIn(k)) > 0 })
	r.phase = w.truth.dir.Restore.Phase
	if r.phase == directory.RestoreClosing && locked {
		w.Coverage["restores with locks"]++
	} else if r.phase == directory.RestoreSwitching {
		r.old = all
	}
	w.reach("restore "+r.phase.String(), n, 0)
}

// check follows a slot whose calls the references have repeated. r may be nil.
func (r *restoration) check(n *node, l *ledger, touched []*keyspace, calls []execution) {
	if r == nil {
		return
	}
	w, before := r.w, l.states[len(l.states)-2]
	task, pending := before.Restore()
	draining := pending && task.Phase == directory.RestoreClosing // group 0 may decide at the end of such a slot
	r.old = slices.DeleteFunc(r.old, func(k *keyspace) bool {
		w.require(len(r.lockedIn(k)) == 0, "I20: %s has a lock after the decision to replace it", k.name)
		w.require(draining || !slices.ContainsFunc(calls, func(x execution) bool { return x.space == k.hash && !(kv.Machine{}).LeavesOutcome(x.Op) }),
			"I21: %s serves its old data after the decision to replace it", k.name)
		_, enlisted := l.rows[k][string(slices.Concat(dueHash[:], []byte{partMachine, rowEnlisted}, make([]byte, 8), k.name))]
		if k.owner != l || enlisted {
			return false
		}
		r.checkSwitch(l, k)
		w.reach("keyspace replaced", n, l.id)
		return true
	})
	if now, pending := l.state().Restore(); now.Phase == directory.RestoreClosing && !pending && l.state().Status.Task > before.Status.Task {
		w.reach("keyspaces closed", n, l.id)
	} else if r.phase == directory.RestoreUploading && len(calls) == 0 && slices.ContainsFunc(touched, func(k *keyspace) bool { return k.stagedRows(l) > 1 }) {
		w.reach("page staged", n, l.id)
	}
}

func (r *restoration) checkSwitch(l *ledger, k *keyspace) {
	revision := k.revision()
	k.restartFrom(l)
	r.w.require(k.revision() > revision, "I14: the restore has not raised the revision of %s", k.name)
	restored := slices.DeleteFunc(k.pairs(accountKeys), func(pair kv.KV) bool { return r.history.decode(pair.Value).writer != r.event.number })
	r.w.require(len(restored) == 3 || k == r.surplus, "restore: %s has %d of its 3 saved keys", k.name, len(restored))
	r.noteVersions(k)
	if r.hasFence(k) {
		r.w.Coverage["restores with fences"]++
	}
}

package cluster

import (
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// uploader is the operator's part of a staged restore.
type uploader struct {
	world   *world
	planned []*keyspace         // the target is the first
	steps   [][]control.Restore // like planned: the beginning, and then the pages
	command directory.StageRestore
}

// plan cuts the backups of the planned keyspaces into steps, and completes the command.
func (u *uploader) plan(x directory.RestoreKeyspaces, rows func(planned int) control.RestorePage) {
	u.command.RestoreKeyspaces = x
	var list merkle.List
	for i, k := range u.planned {
		u.steps = append(u.steps, stepsFor(k, rows(i)))
		list = append(list, merkle.Item{Name: k.name, Digest: u.steps[i][0].Link})
		u.command.Keyspaces = append(u.command.Keyspaces, directory.KeyOf(k.name))
	}
	for i := range u.steps {
		u.steps[i][0].Proof = list.Prove(i)
	}
	u.command.Plan = list.Root()
}

// stepsFor cuts rows into two pages.
func stepsFor(k *keyspace, rows control.RestorePage) (steps []control.Restore) {
	var link wire.Digest
	for _, page := range []control.RestorePage{rows[len(rows)/2:], rows[:len(rows)/2]} {
		steps = slices.Insert(steps, 0, control.Restore{Keyspace: k.name, Step: control.RestoreLoad, Link: link, Page: codec.Encode(&page)})
		link = control.PageLink(sha256.Sum256(steps[0].Page), link)
	}
	return slices.Insert(steps, 0, control.Restore{Keyspace: k.name, Step: control.RestoreBegin, Link: link})
}

// stagedRows counts a keyspace's pages and the row of its progress.
func (k *keyspace) stagedRows(l *ledger) (count int) {
	for _, key := range slices.Sorted(maps.Keys(l.rows[k])) {
		if key[keyHead-1] != partMachine && (key[keyHead] == rowStaging || key[keyHead] == rowStagedPage) {
			count++
		}
	}
	return count
}

// upload repeats one step for some planned keyspaces until their groups have executed it.
func (u *uploader) upload(step int, spaces ...*keyspace) {
	w, again := u.world, u.world.now
	w.await("an upload", func() bool {
		missing := slices.DeleteFunc(slices.Clone(spaces), func(k *keyspace) bool { return k.owner != nil && k.stagedRows(k.owner) > step })
		if w.now >= again {
			again = w.now + second/4
			w.after(second/4, func() {})
			for _, k := range missing {
				u.send(w.truth.dir.Owner(k.name), u.steps[slices.Index(u.planned, k)][step])
			}
		}
		return len(missing) == 0
	})
}

func (u *uploader) send(g *directory.Group, op control.Restore) {
	w, cfg := u.world, g.Config(u.world.first.Config)
	op.ID = w.truth.dir.Restore.ID
	q := message.NewRequest(cfg, w.requestKey(w.operators[0]), message.Request{Session: w.newSession(), Number: 1, Keyspace: pbft.ClusterKeyspace},
		[][]byte{control.EncodeOp(g.ID, &control.Stage{Restore: op})})
	for _, member := range cfg.Members {
		w.net.send(q.Client, member, q.Frame())
	}
}

func (u *uploader) uploadAll(spaces ...*keyspace) {
	for step := range u.steps[0] {
		u.upload(step, spaces...)
	}
}

func (u *uploader) steer(action directory.RestoreAction) {
	u.world.order(control.EncodeOp(0, &control.SteerRestore{ID: u.world.truth.dir.Restore.ID, Action: action}))
}

// stage begins the restore and uploads all its pages.
func (u *uploader) stage() {
	u.world.command(&u.command)
	u.uploadAll(u.planned...)
}

// awaitCleanEnd waits until the restore has ended and left no rows behind.
func (u *uploader) awaitCleanEnd() {
	w := u.world
	w.await("the end of the restore", func() bool {
		return !w.truth.dir.Restore.Running() && w.truth.settled &&
			!slices.ContainsFunc(w.truth.spaces, func(k *keyspace) bool { return k.owner == nil || k.stagedRows(k.owner) > 0 })
	})
}

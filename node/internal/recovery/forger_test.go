package recovery_test

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// The first bytes of the log records that a forger writes.
const (
	recordPrepared = 3
	recordStable   = 8
	recordEpoch    = 0xfe
)

// forger edits one group's data in the directory of a stopped node, with the keys of a quorum of its first epoch.
type forger struct {
	t       *testing.T
	dir     *datadir.Dir
	group   uint64
	epoch   *directory.Epoch // in which it signs
	signers []auth.Signer    // of the first seats
}

func newForger(t *testing.T, path string, group uint64, signers []auth.Signer) *forger {
	d, err := datadir.Open(path)
	check(t, err)
	return &forger{t, d, group, d.Directory.Group(group).Origin.Epoch(d.Directory.Epoch.Config, group), signers}
}

func copyOf(t *testing.T, dir string) string {
	to := filepath.Join(t.TempDir(), "node")
	check(t, datadir.CopyDir(to, dir))
	check(t, os.Chmod(filepath.Join(to, files.KeyFile), 0o600))
	return to
}

// stateAfter takes the store through slots that no group has ordered, until it is beyond the given one.
func (f *forger) stateAfter(slot message.Seq) message.Checkpoint {
	path := datadir.GroupDir(f.dir.Path, f.group)
	x := &workcopy.Store{Origin: path, Dir: path, Genesis: f.dir.Genesis, Check: &datadir.MachineCheck{Machine: kv.Machine{}}}
	if f.group != 0 {
		x.Group = f.dir.Directory.Group(f.group)
	}
	check(f.t, x.Open())
	for forged := false; !forged || x.Remains.Executed() <= slot; forged = true {
		check(f.t, x.Remains.Plane().Bump(kv.Machine{}, machine.Bump{By: 1000}, f.dir.Genesis.Protocol))
	}
	state, err := x.Seal()
	check(f.t, err)
	check(f.t, x.Close())
	return state
}

// claimSlotAfter parks a slot beyond the given one without its rows, so that the node seems to have executed it.
func (f *forger) claimSlotAfter(slot message.Seq) {
	const spaceParked, headerBytes = 10, 9
	open := func(dir string) *storage.PebbleRows {
		rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(datadir.GroupDir(dir, f.group), datadir.RowsDir), storage.PebbleOptions{})
		check(f.t, err)
		return rows
	}
	ahead := newForger(f.t, copyOf(f.t, f.dir.Path), f.group, nil)
	claimed := ahead.stateAfter(slot).Seq
	from, to := open(ahead.dir.Path), open(f.dir.Path)
	record, _ := from.Peek(engine.RecordKey(f.group))
	to.Set(engine.SlotKey(spaceParked, f.group, uint64(claimed)), append(make([]byte, headerBytes), record...))
	to.Commit(to.Applied())
	_, err := to.Flush()
	check(f.t, errors.Join(err, to.Close(), from.Close()))
}

func (f *forger) sign(kind message.Kind, seat int, body []byte) []byte {
	cfg := f.epoch.Config
	header := wire.Header{Kind: uint8(kind), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(seat)}
	return wire.EncodeSigned(header, body, f.signers[seat].Sign).Raw()
}

// certificate returns the signers' votes for a checkpoint.
func (f *forger) certificate(k message.Checkpoint) []byte {
	var body, votes wire.Writer
	body.U64(uint64(k.Seq))
	body.I64(k.Time)
	body.Raw(k.Root[:])
	body.Raw(k.Mark[:])
	votes.U16(uint16(len(f.signers)))
	for seat := range f.signers {
		votes.Bytes(f.sign(message.KindCheckpoint, seat, body.B))
	}
	return votes.B
}

// record begins a log record of the forger's epoch.
func (f *forger) record(kind uint8) *wire.Writer {
	w := &wire.Writer{}
	w.U8(kind)
	w.U64(f.group)
	w.U64(f.epoch.Config.Epoch)
	return w
}

func (f *forger) log(records ...[]byte) {
	log, _, err := f.dir.OpenWAL(storage.Disk())
	check(f.t, err)
	for _, record := range records {
		log.Append(record)
	}
	_, err = log.Sync()
	check(f.t, err)
	check(f.t, log.Close(true))
}

// certify logs that a checkpoint has become stable.
func (f *forger) certify(k message.Checkpoint) {
	f.log(append(f.record(recordStable).B, f.certificate(k)...))
}

// prepare logs prepared certificates for empty slots. The first signer is the primary.
func (f *forger) prepare(first, last message.Seq) {
	var records [][]byte
	for slot := first; slot <= last; slot++ {
		var vote wire.Writer
		vote.U64(0)
		vote.U64(uint64(slot))
		vote.Raw(make([]byte, len(wire.Digest{})))
		w := f.record(recordPrepared)
		w.Bytes(f.sign(message.KindPrePrepare, 0, vote.B))
		w.U16(uint16(len(f.signers) - 1))
		for seat := 1; seat < len(f.signers); seat++ {
			w.Bytes(f.sign(message.KindPrepare, seat, vote.B))
		}
		records = append(records, w.B)
	}
	f.log(records...)
}

// closeEpochs logs that some epochs have ended at a checkpoint. The members stay the same, so the forger keeps its quorum.
func (f *forger) closeEpochs(count int, at message.Checkpoint) {
	for range count {
		f.closeEpoch(at, len(f.epoch.Members.Nodes))
	}
}

// closeEpoch logs that the epoch has ended at a checkpoint, and that its first size members stay.
func (f *forger) closeEpoch(at message.Checkpoint, size int) {
	next := f.epoch.Members.Replace(0, f.epoch.Members.Nodes[0])
	next.Nodes = next.Nodes[:size]
	at.Mark = next.Digest()
	var closing, w wire.Writer
	closing.Bytes(next.Encode())
	closing.Bytes(f.certificate(at))
	r := wire.NewReader(closing.B)
	f.epoch = f.epoch.After(f.epoch.Config.Epoch, []*message.Closing{message.DecodeClosing(&r)})
	if f.epoch.Config.Epoch != next.Epoch {
		f.t.Fatal("the forged closing does not verify")
	}
	w.U8(recordEpoch)
	w.U64(f.group)
	f.epoch.Config.EncodeEpoch(&w)
	f.log(append(w.B, closing.B...))
}

// raiseDirectory certifies the node's copy of the cluster directory again, under a version that no cluster reaches.
func (f *forger) raiseDirectory() {
	const beforeSummary = 106 // bytes of a group's record
	u := f.dir.Directory.Export()
	summary := u.Certificate.Summary()
	summary.Directory.Version = 1 << 40
	record := slices.Concat(make([]byte, beforeSummary), codec.Encode(&summary), []byte{2})
	state := merkle.List{{Name: []byte("group"), Digest: sha256.Sum256(record)}}
	u.Certificate = directory.Certificate{Stable: f.certificate(message.Checkpoint{Seq: 1, Time: 1, Root: state.Root()}), Record: record, Path: state.Prove(0)}
	check(f.t, files.WriteDirectory(f.dir.Path, u))
	if saved, err := files.ReadDirectory(f.dir.Path, f.dir.Genesis); err != nil || saved.Version != summary.Directory.Version {
		f.t.Fatalf("the forged directory does not verify: %v", err)
	}
}

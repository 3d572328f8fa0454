package proof

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// replica is an engine whose checkpoints a group of four signs.
type replica struct {
	t       testing.TB
	engine  *engine.Engine
	cfg     *message.Config
	signers []auth.Signer
	served  directory.Ranges
	seq     uint64
	version *engine.Version
	signed  directory.Certificate

	protocol byte // that its checkpoints name
}

func newReplica(t testing.TB, group uint64) *replica {
	store := must(storage.OpenPebble(storage.Disk(), t.TempDir(), storage.PebbleOptions{}))
	r := &replica{t: t, cfg: &message.Config{Group: group, Params: message.Defaults()}, served: directory.Everything(), protocol: 2}
	r.engine = must(engine.Open(engine.Options{Store: store, Run: func(work, done func()) { work(); done() }}))
	t.Cleanup(func() {
		r.engine.EndReads()
		r.engine.Release(r.version)
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	for i := range 4 {
		s := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i)}, 32)))
		r.signers, r.cfg.Members = append(r.signers, s), append(r.cfg.Members, s.Public())
	}
	return r
}

// checkpoint certifies the state. Unless it is a boundary, new rows are in the tree of changes.
func (r *replica) checkpoint(boundary bool) {
	if r.seq++; r.version != nil {
		r.engine.Release(r.version)
	}
	record := slices.Concat(make([]byte, 105), []byte{r.protocol}, codec.Encode(&directory.Summary{Served: r.served.Digest()}), []byte{0})
	r.engine.EndSlot(r.seq, record)
	r.version = r.engine.Freeze(r.seq, record)
	r.engine.Hash(r.version, boundary, nil, func(root wire.Digest) {
		var body, stable wire.Writer
		body.U64(r.seq)
		body.I64(1000)
		body.Raw(slices.Concat(root[:], make([]byte, 32)))
		stable.U16(3)
		for seat, s := range r.signers[:3] {
			f := wire.EncodeSigned(wire.Header{Kind: uint8(message.KindCheckpoint), Group: r.cfg.Group, Author: uint16(seat)}, body.B, s.Sign)
			stable.Bytes(f.Raw())
		}
		r.signed = directory.Certificate{Stable: stable.B}
	})
	r.engine.SaveUpTo(r.seq - 1)
}

// liveRows are a keyspace's current rows, read without any code of this package.
type liveRows struct {
	e      *engine.Engine
	prefix []byte
}

func (r *replica) rows(keyspace string) liveRows {
	return liveRows{r.engine, append(prefixOf([]byte(keyspace)), machinePart)}
}

func (l liveRows) key(key []byte) []byte         { return slices.Concat(l.prefix, key) }
func (l liveRows) Get(key []byte) ([]byte, bool) { return l.e.Get(l.key(key)) }
func (l liveRows) Set(key, value []byte)         { l.e.Write(engine.Set, l.key(key), value) }
func (l liveRows) Add(key, value []byte)         { l.e.Write(engine.Add, l.key(key), value) }
func (l liveRows) Delete(key []byte)             { l.e.Write(engine.Delete, l.key(key), nil) }

func (l liveRows) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	return machine.FirstOf(l, prefix, rest)
}

func (l liveRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	l.scan(lo, hi, false, yield)
}

func (l liveRows) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	l.scan(lo, hi, true, yield)
}

func (l liveRows) scan(lo, hi []byte, back bool, yield func(key, value []byte) bool) {
	to := l.key(hi)
	if hi == nil {
		to[len(to)-1]++
	}
	l.e.Scan(l.key(lo), to, back, func(key []byte, _ int, value func() []byte) bool { return yield(key[len(l.prefix):], value()) })
}

const keyspace = "default"

func query(op kv.Op) *control.Query {
	return &control.Query{Keyspace: []byte(keyspace), Op: op.Encode()}
}

func (r *replica) execute(op kv.Op) {
	r.t.Helper()
	if result := must(kv.DecodeResult(kv.Machine{}.Execute(r.rows(keyspace), query(op).Call(2)))); result.Code != kv.CodeOK {
		r.t.Fatal(result.Code)
	}
}

func (r *replica) setUsage(deleting byte) {
	r.engine.Write(engine.Set, append(prefixOf([]byte(keyspace)), usageKey...), append(make([]byte, 24), deleting))
}

func (r *replica) answer(m machine.Reader, q *control.Query) *control.Proof {
	return Record(m, r.version, r.signed, r.served, q).Prove()
}

func (r *replica) prove(m machine.Reader, q *control.Query) *Proof {
	r.t.Helper()
	answer, p := r.answer(m, q), new(Proof)
	if answer.Status != control.Proven {
		r.t.Fatal(answer.Status)
	}
	codec.MustDecode(answer.Body, p)
	return p
}

// force proves a whole keyspace, as a replica would that ignores its duty to refuse.
func (r *replica) force(q *control.Query) *Proof {
	read := Record(kv.Machine{}, r.version, r.signed, r.served, q)
	read.status = control.Proven
	read.scan(nil, []byte{machinePart + 1}, false, func(_ []byte, value func() []byte) bool { value(); return true })
	read.Prove()
	return &read.proof
}

func (r *replica) verify(p *Proof, q *control.Query) (Read, error) {
	return p.Verify(r.cfg, auth.Ed25519{}, kv.Machine{}, q)
}

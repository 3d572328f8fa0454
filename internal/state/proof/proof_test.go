package proof

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// explorer is a machine whose reads use every method of Rows: each four bytes are one call.
type explorer struct{ kv.Machine }

func (explorer) Read(rows machine.Rows, call machine.Call) (seen []byte, _ uint64, _ bool) {
	for op := range slices.Chunk(call.Op, 4) {
		lo, hi, left := op[1:2], op[2:3], int(op[3])
		if op[2] == 0 {
			hi = nil
		}
		note := func(key, value []byte) bool {
			seen, left = fmt.Appendf(seen, "%x=%x ", key, value), left-1
			return left > 0
		}
		switch op[0] % 4 {
		case 0:
			value, ok := rows.Get(op[1:3])
			seen = fmt.Append(seen, value, ok)
		case 1:
			key, value, _ := rows.First(lo, left%3)
			note(key, value)
		case 2:
			rows.Scan(lo, hi, note)
		case 3:
			rows.ScanBack(lo, hi, note)
		}
	}
	return seen, 0, true
}

// A proof gives the true result of its own read. For any other read it does too, or is void.
func TestProofsAgreeWithTheRows(t *testing.T) {
	r, random, void := newReplica(t, 0), rand.New(rand.NewPCG(1, 2)), 0
	some := func(n int) (b []byte) {
		for range n {
			b = append(b, byte(random.IntN(12)))
		}
		return b
	}
	for round := range 20 {
		for range 15 * round {
			if rows, key := r.rows(fmt.Sprint(random.IntN(3))), some(random.IntN(4)); random.IntN(3) == 0 {
				rows.Delete(key)
			} else {
				rows.Set(key, some(random.IntN(3)))
			}
		}
		r.checkpoint(round%3 == 2)
		for i := range 40 {
			q := &control.Query{Keyspace: fmt.Append(nil, random.IntN(3+i%2*20)), Op: some(12)}
			p := r.prove(explorer{}, q)
			for other := range 6 {
				want, _, _ := explorer{}.Read(r.rows(string(q.Keyspace)), q.Call(2))
				got, err := p.Verify(r.cfg, nil, explorer{}, q)
				if other > 0 && err != nil {
					void++
				} else if err != nil || !bytes.Equal(got.Result, want) {
					t.Fatalf("I17: round %d, %+v: got %s (%v), want %s", round, q, got.Result, err, want)
				}
				if q.Op = some(4); other == 4 {
					q.Keyspace = []byte("0")
				}
			}
		}
	}
	if void < 100 {
		t.Errorf("only %d reads left their proof", void)
	}
}

var everything = kv.Range{Interval: kv.Prefix([]byte("k")), Part: true}

func key(i int) []byte { return fmt.Appendf(nil, "key/%012d", i) }

// stocked has rows in both trees, and returns a proof from before the last changes.
func stocked(t testing.TB) (r *replica, earlier *Proof) {
	r = newReplica(t, 0)
	for i := range 6 {
		r.execute(kv.Put{Key: key(i), Value: fmt.Append(nil, "old ", i)})
		r.rows(fmt.Sprint(i)).Set(nil, nil)
	}
	r.checkpoint(true)
	earlier = r.prove(kv.Machine{}, query(everything))
	r.execute(kv.Put{Key: key(2), Value: []byte("new")})
	r.execute(kv.DeleteRange{Interval: kv.Interval{Key: key(3)}})
	r.checkpoint(false)
	return r, earlier
}

func TestForgedProofsAreRejected(t *testing.T) {
	r, earlier := stocked(t)
	q, prefix, prover := query(everything), prefixOf([]byte(keyspace)), engine.Prover{Version: r.version}
	other, _ := stocked(t)
	other.execute(kv.Put{Key: key(9), Value: []byte("added")})
	other.checkpoint(false)
	added := other.prove(kv.Machine{}, q)
	const keys = 2 // the span after those of the usage and the revision
	shorten := func(s Span) Span {
		s.Hi = slices.Concat(s.Lo[:2], key(4))
		(&Recording{prover: prover, prefix: prefix}).proveSpan(&s)
		return s
	}
	for name, x := range map[string]struct {
		forge func(*Proof)
		want  error
	}{
		"nothing":        {func(*Proof) {}, nil},
		"altered value":  {func(p *Proof) { p.Values[2][16]++ }, ErrIncomplete},
		"omitted value":  {func(p *Proof) { p.Values = p.Values[:3] }, ErrIncomplete},
		"omitted span":   {func(p *Proof) { p.Spans = slices.Delete(p.Spans, keys, keys+1) }, ErrIncomplete},
		"shortened span": {func(p *Proof) { p.Spans[keys] = shorten(p.Spans[keys]) }, ErrIncomplete},
		"omitted rows":   {func(p *Proof) { p.Spans[keys].Data = shorten(p.Spans[keys]).Data }, ErrRows},
		"repeated rows":  {func(p *Proof) { p.Spans = slices.Insert(p.Spans, keys, p.Spans[keys]) }, ErrRows},
		"added row":      {func(p *Proof) { p.Spans, p.Values = added.Spans, added.Values }, ErrRows},
		"another root":   {func(p *Proof) { p.Spans, p.Values, p.Changes = added.Spans, added.Values, added.Changes }, ErrRows},
		"no changes":     {func(p *Proof) { p.Spans, p.Values = earlier.Spans, earlier.Values }, ErrRows},
		"data as changes": {func(p *Proof) {
			p.Changes, p.Spans, p.Values = p.Partitions[0], slices.Clone(earlier.Spans), earlier.Values
			for i := range p.Spans {
				p.Spans[i].Changes = p.Spans[i].Data
			}
		}, ErrRows},
		"hidden partition": {func(p *Proof) {
			for i := range p.Spans {
				p.Partitions, p.Spans[i].Data = nil, nil
			}
		}, ErrRows},
		"bad signature": {func(p *Proof) { p.Certificate.Stable[len(p.Certificate.Stable)-9]++ }, directory.ErrUnproven},
		"later epoch":   {func(p *Proof) { p.Certificate.Epoch++ }, ErrEpoch},
	} {
		p := r.prove(kv.Machine{}, q)
		x.forge(p)
		if _, err := r.verify(p, q); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

func TestOnlyTheOwnerIsBelieved(t *testing.T) {
	r, owned := stocked(t)
	q, position := query(everything), directory.Position([]byte(keyspace))
	r.served = r.served.Without(directory.Ranges{{Lo: position, Hi: position + 1}})
	r.checkpoint(true)
	if status := r.answer(kv.Machine{}, q).Status; status != control.ProofNoCheckpoint {
		t.Errorf("I17: after the move: %v", status)
	}
	p := r.force(q)
	for _, p.Served = range []directory.Ranges{r.served, directory.Everything()} {
		if _, err := r.verify(p, q); !errors.Is(err, ErrNotOwner) {
			t.Errorf("I17: claiming %v: %v", p.Served, err)
		}
	}
	first := *r.cfg
	r.cfg.Group = 1 // on the same nodes
	if _, err := r.verify(owned, q); !errors.Is(err, directory.ErrUnproven) {
		t.Errorf("a former owner's checkpoint: %v", err)
	}
	r.cfg = &message.Config{Epoch: 2, Before: &message.Config{Epoch: 1, Before: &first}}
	if _, err := r.verify(owned, q); !errors.Is(err, ErrEpoch) {
		t.Errorf("retired keys: %v", err)
	}
}

func TestPartlyDeletedKeyspaceIsNotRead(t *testing.T) {
	r, _ := stocked(t)
	r.setUsage(1)
	r.checkpoint(false)
	if _, err := r.verify(r.force(query(everything)), query(everything)); !errors.Is(err, control.ProofNoCheckpoint) {
		t.Errorf("got %v", err)
	}
}

func TestProofsAreBounded(t *testing.T) {
	r := newReplica(t, 0)
	for i := range 5 {
		r.rows(keyspace).Set([]byte{9, byte(i)}, make([]byte, 1<<20))
	}
	r.checkpoint(true)
	for _, op := range [][]byte{{2, 0, 0, 9}, make([]byte, 4*maxScans)} {
		if status := r.answer(explorer{}, &control.Query{Keyspace: []byte(keyspace), Op: op}).Status; status != control.ProofTooLarge {
			t.Errorf("operation of %d bytes: %v", len(op), status)
		}
	}
	if status := r.answer(kv.Machine{}, query(kv.Put{Key: key(1)})).Status; status != control.ProofUnsupported {
		t.Errorf("a write: %v", status)
	}
}

func TestReadsDoNotGoBackAcrossGroups(t *testing.T) {
	var f Freshness
	for i, x := range []struct {
		slot     uint64
		revision int
		want     error
	}{{500, 5, nil}, {900, 4, ErrStale}, {1, 6, nil}} {
		r := newReplica(t, uint64(i))
		for n := range x.revision - 1 {
			r.execute(kv.Put{Key: key(n)})
		}
		r.seq = x.slot
		r.checkpoint(true)
		read := must(r.verify(r.prove(kv.Machine{}, query(everything)), query(everything)))
		if err := f.Check(f.Mark(1), read, 1, 0, true); !errors.Is(err, x.want) {
			t.Errorf("I17: revision %d at slot %d: %v", x.revision, x.slot, err)
		}
		f.Proven(read)
	}
}

func TestFreshness(t *testing.T) {
	var f Freshness
	f.Agreed(f.Mark(50_000), 5, false)
	f.Agreed(f.Mark(95_000), 7, true)
	for name, x := range map[string]struct {
		read       Read
		maxAge     int64
		lag, fresh bool
	}{
		"any age":                    {Read{Version: 7}, 0, false, true},
		"below what was seen":        {Read{Version: 6, Time: 100_000}, 0, false, false},
		"within the lag":             {Read{Version: 5}, 0, true, true},
		"beyond the lag":             {Read{Version: 4}, 0, true, false},
		"recent time":                {Read{Version: 8, Time: 99_000}, 1000, false, true},
		"old time":                   {Read{Version: 8, Time: 98_999}, 1000, false, false},
		"future time":                {Read{Version: 8, Time: 100_001}, 1000, false, false},
		"recent quorum read":         {Read{Version: 7}, 5000, false, true},
		"old quorum read":            {Read{Version: 7}, 4999, false, false},
		"old, with a higher version": {Read{Version: 99}, 5000, false, false},
	} {
		if err := f.Check(f.Mark(100_000), x.read, 100_000, x.maxAge, x.lag); (err == nil) != x.fresh {
			t.Errorf("%s: %v", name, err)
		}
	}
	slow := f.Mark(100_000)
	f.Agreed(slow, 9, false)
	if f.Agreed(slow, 8, true); f.seen != 9 {
		t.Errorf("a concurrent read has lowered the floor to %d", f.seen)
	}
	if f.Agreed(f.Mark(100_001), 1, true); f.seen != 1 {
		t.Errorf("the floor is %d after the keyspace was deleted", f.seen)
	}
}

func FuzzProof(f *testing.F) {
	r, _ := stocked(f)
	q := query(everything)
	want, version, _ := kv.Machine{}.Read(r.rows(keyspace), q.Call(2))
	raw := r.answer(kv.Machine{}, q).Body
	for at := 0; at < len(raw); at += 29 {
		f.Add(slices.Concat(raw[:at], []byte{raw[at] ^ byte(min(at, 1))}, raw[at+1:]))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, new(Proof)) })
		var p Proof
		if codec.Decode(raw, &p) != nil {
			return
		}
		if !bytes.Equal(codec.Encode(&p), raw) {
			t.Error("the encoding is not canonical")
		}
		if got, err := p.Verify(r.cfg, auth.Ed25519{}, kv.Machine{}, q); err == nil && (!bytes.Equal(got.Result, want) || got.Version != version) {
			t.Errorf("believed %+v", got)
		}
	})
}

// BenchmarkKeyAmongAMillion proves and verifies keys of 16 bytes with values of 100 bytes,
// while 5,000 puts are in the tree of changes and after they have left it.
func BenchmarkKeyAmongAMillion(b *testing.B) {
	const keys, recent = 1_000_000, 5000
	r, random := newReplica(b, 0), rand.New(rand.NewPCG(1, 2))
	for i := range keys {
		if r.execute(kv.Put{Key: key(2 * i), Value: make([]byte, 100)}); (i+1)%50_000 == 0 {
			r.checkpoint(true)
		}
	}
	for range recent {
		r.execute(kv.Put{Key: key(2 * random.IntN(keys)), Value: make([]byte, 100)})
	}
	r.setUsage(0)
	for _, boundary := range []bool{false, true} {
		r.checkpoint(boundary)
		for odd, name := range []string{"present", "absent"} {
			b.Run(fmt.Sprintf("changes=%t/%s", !boundary, name), func(b *testing.B) {
				total, largest := 0, 0
				for b.Loop() {
					q := query(kv.Range{Interval: kv.Interval{Key: key(2*random.IntN(keys) + odd)}})
					p := r.prove(kv.Machine{}, q)
					must(r.verify(p, q))
					size := len(codec.Encode(p))
					total, largest = total+size, max(largest, size)
				}
				b.ReportMetric(float64(total/b.N), "mean-bytes")
				b.ReportMetric(float64(largest), "max-bytes")
			})
		}
	}
}

package proof

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/kv"
)

func TestDataRootMustBeInItsPlace(t *testing.T) {
	list := merkle.List{{Name: []byte("group")}, {Name: []byte("changes")}, {Name: []byte("b"), Digest: wire.Digest{1}}, {Name: []byte("d")}, {Name: []byte("f")}}
	root := func(i int) Root { return Root{list[i], list.Prove(i)} }
	altered := func(i int) Root {
		r := root(i)
		r.Digest[9]++
		return r
	}
	for name, x := range map[string]struct {
		partition string
		changes   Root
		around    []Root
		ok        bool
	}{
		"present":                 {"b", root(1), []Root{root(2)}, true},
		"absent":                  {"c", root(1), []Root{root(2), root(3)}, true},
		"altered changes":         {"b", altered(1), []Root{root(2)}, false},
		"another item as changes": {"b", root(3), []Root{root(2)}, false},
		"altered partition":       {"b", root(1), []Root{altered(2)}, false},
		"the record as partition": {"group", root(1), []Root{root(0)}, false},
		"hidden between others":   {"d", root(1), []Root{root(2), root(4)}, false},
	} {
		p := &Proof{Changes: x.changes, Partitions: x.around}
		if _, ok := p.dataRoot(list.Root(), []byte(x.partition)); ok != x.ok {
			t.Errorf("I17: %s: accepted %t", name, ok)
		}
	}
}

func TestSpansMustCoverWhatIsRead(t *testing.T) {
	rows := []merkle.Row{{Key: []byte("c")}, {Key: []byte("g")}}
	state := &provenState{spans: []Span{{Lo: []byte("b"), Hi: []byte("d")}, {Lo: []byte("f"), Hi: []byte("h")}}, rows: rows}
	for name, x := range map[string]struct {
		lo, hi    string
		back, all bool
		want      error
	}{
		"within a span":              {"b", "d", false, true, nil},
		"the first row":              {"b", "h", false, false, nil},
		"the last row":               {"b", "h", true, false, nil},
		"the first row after a gap":  {"e", "h", false, false, ErrIncomplete},
		"the last row before a gap":  {"b", "e", true, false, ErrIncomplete},
		"nothing in a gap":           {"d", "e", false, true, ErrIncomplete},
		"nothing after the last one": {"h", "i", false, true, ErrIncomplete},
	} {
		func() {
			defer func() {
				if err, _ := recover().(error); !errors.Is(err, x.want) {
					t.Errorf("I17: %s: got %v, want %v", name, err, x.want)
				}
			}()
			state.scan([]byte(x.lo), []byte(x.hi), x.back, func([]byte, func() []byte) bool { return x.all })
		}()
	}
}

func TestSpanMustNotBeEmpty(t *testing.T) {
	r, _ := stocked(t)
	q := query(everything)
	p, empty := r.prove(kv.Machine{}, q), Span{Lo: []byte{9}, Hi: []byte{9}}
	(&Recording{prover: engine.Prover{Version: r.version}, prefix: prefixOf(q.Keyspace)}).proveSpan(&empty)
	p.Spans = append(p.Spans, empty)
	if _, err := r.verify(p, q); !errors.Is(err, ErrRows) {
		t.Errorf("got %v", err)
	}
}

func TestOnlyReadsAreProven(t *testing.T) {
	for want, op := range map[bool]kv.Op{true: everything, false: kv.Put{Key: key(1)}} {
		if IsRead(kv.Machine{}, []byte(keyspace), op.Encode()) != want {
			t.Errorf("%T: want %t", op, want)
		}
	}
}

func TestQuorumReadVouchesOnlyForItsTime(t *testing.T) {
	var f Freshness
	if err := f.Check(f.Mark(500), Read{Time: -1000}, 500, 1000, false); !errors.Is(err, ErrStale) {
		t.Errorf("without a quorum read: %v", err)
	}
	f.Agreed(f.Mark(9000), 7, true)
	if err := f.Check(f.Mark(5000), Read{Version: 7}, 5000, 1000, false); !errors.Is(err, ErrStale) {
		t.Errorf("after the clock was set back: %v", err)
	}
	f.Agreed(f.Mark(20_000), 7, false)
	if err := f.Check(f.Mark(20_000), Read{Version: 7}, 20_000, 1000, false); !errors.Is(err, ErrStale) {
		t.Errorf("after an answer that may be old: %v", err)
	}
	if f.Agreed(f.Mark(20_001), 1, false); f.Check(f.Mark(20_002), Read{Version: 6}, 20_002, 0, false) == nil {
		t.Error("an answer that may be old has lowered the floor")
	}
}

func TestLineageStartsAtACertifiedRow(t *testing.T) {
	keeper, store := directorytest.NewGroup(wire.Digest{1}, 0), directory.Memory{}
	f := &directory.Founding{Threshold: 1, Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}}
	for _, n := range keeper.Epoch.Members.Nodes {
		f.Nodes = append(f.Nodes, directory.Identity{Node: n})
	}
	genesis, source, d := directory.NewCopy(f, keeper.Epoch, auth.Ed25519{}), directory.NewCopy(f, keeper.Epoch, auth.Ed25519{}), directory.Edit(store, 0)
	d.Found(f, f.FirstEpoch(), nil)
	created := d.Apply(directory.Plan{&directory.CreateGroup{Nodes: []int{3, 2, 1, 0}}})
	stamp, rows := d.Commit()
	if err := errors.Join(created, source.Apply(&directory.Update{Rows: rows, Certificate: keeper.Certify(stamp)})); err != nil {
		t.Fatal(err)
	}
	strangers := directorytest.NewGroup(wire.Digest{1}, 100)
	usurped := *source.Groups[1]
	usurped.Origin.Members = strangers.Epoch.Members
	forgedRoot := strangers.Certify(stamp)
	strangers.Replace(0, directorytest.Signer(104))
	for name, forge := range map[string]func(*Lineage){
		"":                 func(*Lineage) {},
		"no row":           func(l *Lineage) { l.Origin.Rows = nil },
		"other signers":    func(l *Lineage) { l.Origin.Certificate = forgedRoot },
		"another group":    func(l *Lineage) { l.Origin.Rows[0] = source.Prove(directory.GroupRow(0)) },
		"other members":    func(l *Lineage) { l.Origin.Rows[0].Row.Value = codec.Encode(&usurped) },
		"an absent group":  func(l *Lineage) { l.Group, l.Origin.Rows[0] = 2, source.Prove(directory.GroupRow(2)) },
		"a forged closing": func(l *Lineage) { l.Closings.List = strangers.Epoch.Chain },
	} {
		l := &Lineage{Group: 1, Origin: control.Route{Certificate: source.Certificate, Rows: []directory.Proof{source.Prove(directory.GroupRow(1))}}}
		forge(l)
		chain, err := l.Open(genesis, auth.Ed25519{})
		if name == "" && (err != nil || !slices.Equal(chain.Config().Members, source.Groups[1].Seats.Members.Keys())) || name != "" && !errors.Is(err, ErrLineage) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReceiptNeedsALineageAndAPublicQuery(t *testing.T) {
	for name, edit := range map[string]func(*Receipt){
		"":                func(*Receipt) {},
		"no page":         func(r *Receipt) { r.Pages = nil },
		"no lineage":      func(r *Receipt) { r.Pages[0].Lineage = nil },
		"a private query": func(r *Receipt) { r.Query.Receipt = false },
	} {
		r, decoded := &Receipt{Query: control.Query{Receipt: true}, Pages: []Page{{Lineage: &Lineage{}}}}, new(Receipt)
		edit(r)
		raw := codec.Encode(r)
		if err := codec.Decode(raw, decoded); (err == nil && bytes.Equal(codec.Encode(decoded), raw)) != (name == "") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

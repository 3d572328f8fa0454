package directory_test

import (
	"bytes"
	"math/bits"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

func rangesOf(set uint) (s directory.Ranges) {
	for set != 0 {
		lo := bits.TrailingZeros(set)
		hi := lo + bits.TrailingZeros(^(set >> lo))
		s, set = append(s, directory.Range{Lo: uint64(lo), Hi: uint64(hi)}), set>>hi<<hi
	}
	return s
}

func TestRangesAgreeWithBitSets(t *testing.T) {
	for a := range uint(128) {
		for b := range uint(128) {
			x, y := rangesOf(a), rangesOf(b)
			if !slices.Equal(x.Union(y), rangesOf(a|b)) || !slices.Equal(x.Without(y), rangesOf(a&^b)) || !slices.Equal(x, rangesOf(a)) ||
				x.Has(uint64(b)) != (a>>b&1 == 1) || x.Size() != uint64(bits.OnesCount(a)) || !x.Valid() {
				t.Fatalf("%v and %v: union %v, difference %v", x, y, x.Union(y), x.Without(y))
			}
		}
	}
	for _, s := range []directory.Ranges{{{Lo: 1, Hi: 1}}, {{Lo: 2, Hi: 1}}, {{Hi: 1}, {Lo: 1, Hi: 2}}, {{Lo: 5, Hi: 6}, {Hi: 1}}} {
		if codec.Decode(codec.Encode(&s), new(directory.Ranges)) == nil || !s.Union(nil).Valid() {
			t.Errorf("%v must not decode, and its union must be canonical", s)
		}
	}
}

func TestSettingsReadWhatTheyList(t *testing.T) {
	want, got := directory.DefaultSettings(), directory.Settings{}
	for _, s := range want.List() {
		if err := got.Set(s.Name, s.Value); err != nil {
			t.Error(err)
		}
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestClientPatterns(t *testing.T) {
	c := &directory.Client{Keyspaces: []string{"a", "team/*"}}
	for name, want := range map[string]bool{"a": true, "ab": false, "team/x": true, "team": false, "*": false} {
		if c.May([]byte(name), 0) != want || c.May([]byte(name), directory.Write) {
			t.Errorf("%q: want reading %v, and no writing", name, want)
		}
	}
}

func (f *fixture) sampleValues() []codec.Value {
	f.group0.Replace(0, signer(100))
	proof, name := f.source.Prove(directory.HeadRow), []byte("a")
	values := []codec.Value{f.Head(), f.Policy(), f.Node(1), f.Group(0), &proof, f.addNodes(1), &directory.Plan{
		&directory.CreateGroup{Nodes: []int{2, 3, 4, 5}}, &directory.SetMembers{Nodes: []int{0, 1, 4, 5}},
		&directory.StartMove{Target: 1, Ranges: rangesOf(5)}, &directory.CancelMove{Number: 1},
		&directory.MergeGroup{Group: 2}, &directory.RetireGroup{Group: 2}, &directory.LateLearner{Group: 1, Step: 1},
		&directory.SetShortages{Shortages: []directory.Shortage{{Node: 1, Bytes: 2}}},
		&directory.Balance{Round: 1, Moves: []directory.Reason{{Finding: directory.TooManyBytes, Source: 1, Node: 2, Percent: 130}}}},
		&directory.Capacity{Units: 2, Disk: directory.Disk{Level: directory.Full, Bytes: 1}, Limited: true, Limit: 3}}
	for _, c := range []directory.Command{
		&directory.AddNodes{Nodes: []directory.Identity{identity(7)}}, &directory.ReplaceNode{ID: 1, With: identity(7)},
		&directory.SetNodeState{Nodes: []int{5}, State: directory.Leaving}, &directory.Resize{Size: 5, Remove: []int{1}},
		&directory.MoveKeyspace{Keyspace: name, Target: 1}, &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: name},
		&directory.PutClient{Client: directory.Client{Key: key(7), Keyspaces: []string{"a*"}}}, &directory.RevokeClient{Key: key(7)},
		&directory.ChangeOperators{Add: []directory.Operator{{Key: key(7)}}, Threshold: 4}, &directory.Configure{Name: "evict-after", Value: "5m"},
		&directory.AbortMove{Number: 1, Target: 1, Ranges: rangesOf(5)},
		&directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 1, Address: "a:1"}}},
		&directory.SetCapacity{Node: 1, Units: 2},
		&directory.Condemn{Group: 1}, &directory.Refound{Group: 1, Successor: 2, Nodes: []int{0, 1, 2, 3}, Destroyed: []int{4}, Lossy: true},
		&directory.Rebuild{Genesis: name, Nodes: f.founding.Nodes, Groups: f.founding.Groups, Operators: f.founding.Operators},
	} {
		values = append(values, f.propose(c))
	}
	values = append(values, &directory.EventPage{More: true, Expired: 1, Events: []directory.Event{
		{ID: 2, Time: 3, Kind: directory.EventMove, Text: "a", Command: name, Refusal: "b", Signed: 3, Signers: f.founding.Operators}}})
	limited, report := directory.FirstPolicy(protocol.V4), &directory.LoadReport{}
	limited.Quotas = directory.Quotas{{Pattern: "*", Bytes: 9}, {Pattern: "a", Bytes: 1, Reached: true}}
	limited.Logins.TTLMillis, limited.Logins.Generation = 1000, 7
	report.Quotas.Add(limited.Quotas, name, 5)
	strict := limited
	strict.Protocol, strict.Logins.SingleUseOnly = protocol.V5, true
	values = append(values, &limited, &strict, report)
	return append(values, &directory.Manifest{{Ranges: directory.Everything(), Certificate: f.source.Certificate}})
}

// use acts on a decoded value. Whatever it is, the directory must stay readable and cover the hash space.
func use(t *testing.T, v codec.Value) {
	f := newFixture(t)
	switch v := v.(type) {
	case *directory.Proposal:
		if err := f.Run(v.Command); err != nil && len(f.publish().Rows) > 0 || v.Command.String() == "" {
			t.Errorf("%q changed rows and failed: %v", v.Command, err)
		}
	case *directory.Plan:
		_ = f.Apply(*v) // invalid actions are skipped
	case *directory.Update:
		c := f.newCopy()
		f.must(c.Apply(f.source.Export()))
		if f.addNodes(1); c.Apply(v) == nil && c.Version > 1 && !reflect.DeepEqual(c.Snapshot, f.source.Snapshot) {
			t.Error("a copy adopted rows that were not certified")
		}
	}
	if f.publish(); f.source.Groups[0].Ranges.Size() != directory.Space {
		t.Error("ranges changed their owner without a report")
	}
}

func FuzzDecode(f *testing.F) {
	samples := newFixture(f).sampleValues()
	for kind, v := range samples {
		f.Add(uint8(kind), codec.Encode(v))
	}
	f.Fuzz(func(t *testing.T, kind uint8, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) {
			_ = codec.Decode(b, reflect.New(reflect.TypeOf(samples[int(kind)%len(samples)]).Elem()).Interface().(codec.Value))
		})
		sample := samples[int(kind)%len(samples)]
		mutation.Around(t, seed, func(raw []byte) {
			v := reflect.New(reflect.TypeOf(sample).Elem()).Interface().(codec.Value)
			err := codec.Decode(raw, v)
			if err == nil && !bytes.Equal(codec.Encode(v), raw) || bytes.Equal(raw, codec.Encode(sample)) && !reflect.DeepEqual(v, sample) {
				t.Fatalf("%x does not round-trip as %T: %v", raw, v, err)
			}
			if err == nil && bytes.Equal(raw, seed) {
				use(t, v)
			}
		})
	})
}

// A primary is allowed more delay in these phases, so none in which a group rests may be among them.
func TestPhasesThatCopy(t *testing.T) {
	copying := []directory.Phase{directory.Sending, directory.Sealed, directory.Receiving}
	for p := directory.Clean; p <= directory.Cleaning; p++ {
		if want := slices.Contains(copying, p); p.Copies() != want {
			t.Errorf("%v: Copies() = %t, want %t", p, p.Copies(), want)
		}
	}
}

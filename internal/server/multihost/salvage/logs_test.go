package salvage

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// groupAfter returns a group in which some keys have taken the first seat, one after the other.
func groupAfter(keys ...int) *directorytest.Group {
	g := directorytest.NewGroup(wire.Digest{1}, 0)
	for _, number := range keys {
		g.Replace(0, directorytest.Signer(number))
	}
	return g
}

// readChains reads logs that have only closings. Each chain, and the recorded one unless it is nil, is given as for groupAfter.
func readChains(recorded []int, chains ...[]int) *Logs {
	var row *directory.Group
	if recorded != nil {
		row = &directory.Group{Seats: directory.Seats{Members: groupAfter(recorded...).Epoch.Members}}
	}
	var logs []Log
	for _, keys := range chains {
		logs = append(logs, Log{Closings: groupAfter(keys...).Epoch.Chain})
	}
	return Read(groupAfter().Epoch, row, logs, auth.Ed25519{})
}

// The true members have the keys from 10 on, and the forged ones those from 20 on.
func TestForgedChainIsIgnoredOrReported(t *testing.T) {
	for name, x := range map[string]struct {
		recorded, correct, other []int
		last                     []int // unless there is a fork
		fork                     *Fork
	}{
		"a survivor that lags":             {correct: []int{10}, other: []int{10, 11}, last: []int{10, 11}},
		"a longer forgery and no record":   {correct: []int{10, 11}, other: []int{10, 20, 21}, fork: &Fork{[2]int{0, 1}, 1}},
		"a shorter forgery and no record":  {correct: []int{10, 11}, other: []int{20}, fork: &Fork{[2]int{0, 1}, 0}},
		"a forgery of the recorded epoch":  {recorded: []int{10, 11}, correct: []int{10}, other: []int{20, 21, 22}, last: []int{10}},
		"a forgery of the epoch before":    {recorded: []int{10, 11, 12}, other: []int{20, 21}},
		"a forgery beside the true chain":  {recorded: []int{10, 11, 12}, correct: []int{10, 11}, other: []int{20}, last: []int{10, 11}},
		"a fork after the recorded epoch":  {recorded: []int{10}, correct: []int{10, 11}, other: []int{10, 20, 21}, fork: &Fork{[2]int{0, 1}, 1}},
		"a fork that the record is beyond": {recorded: []int{10, 11, 12, 13}, correct: []int{10}, other: []int{20, 21}, fork: &Fork{[2]int{0, 1}, 0}},
	} {
		for _, logs := range []*Logs{readChains(x.recorded, x.correct, x.other), readChains(x.recorded, x.other, x.correct)} {
			if !reflect.DeepEqual(logs.Fork(), x.fork) {
				t.Errorf("%s: the fork is %+v, want %+v", name, logs.Fork(), x.fork)
			} else if x.fork == nil && logs.Last().Members.Digest() != groupAfter(x.last...).Epoch.Members.Digest() {
				t.Errorf("%s: the wrong chain is chosen, which ends in epoch %d", name, logs.Last().Config.Epoch)
			}
		}
	}
}

// The directory records only members, so it cannot expose a closing that has the true members and a false state.
func TestClosingWithAnotherStateIsAFork(t *testing.T) {
	correct, forged := groupAfter(10), groupAfter()
	forged.ReplaceAt(wire.Digest{2}, 0, directorytest.Signer(10))
	row := &directory.Group{Seats: directory.Seats{Members: correct.Epoch.Members}}
	if Read(groupAfter().Epoch, row, []Log{{Closings: forged.Epoch.Chain}, {Closings: correct.Epoch.Chain}}, auth.Ed25519{}).Fork() == nil {
		t.Error("the fork is not reported")
	}
}

func TestOnlyRecentMembersAreTrusted(t *testing.T) {
	for name, x := range map[string]struct {
		recorded, chain []int
		forgeable       []bool // by point, newest first; each is the start of an epoch
	}{
		"a current chain":                 {[]int{10}, []int{10, 11, 12}, []bool{false, true, true}},
		"a chain that lacks one epoch":    {[]int{10, 11}, []int{10}, []bool{true}},
		"a chain that may be a forger's":  {[]int{10, 11, 12}, []int{20}, []bool{true}},
		"a chain that the record reaches": {[]int{10}, []int{10}, []bool{false}},
	} {
		var got []bool
		for _, p := range readChains(x.recorded, x.chain).Points() {
			got = append(got, p.Forgeable)
		}
		if !slices.Equal(got, x.forgeable) {
			t.Errorf("%s: forgeable are %v, want %v", name, got, x.forgeable)
		}
	}
	if logs := readChains([]int{10, 11}, []int{10}); !logs.Outdated() || !logs.Trusts(logs.Last().Members) {
		t.Error("a survivor that has missed only the last change of members is not trusted")
	}
}

// A survivor that lags by several epochs has only forgeable points, but other logs may lead from there to a trusted closing.
func TestTrustedClosingProvesTheSlotsBeforeIt(t *testing.T) {
	logs := readChains(nil, []int{10, 11, 12})
	points := logs.Points()
	for i, want := range []bool{true, false} {
		e := points[i].Epoch
		reached, err := Open(host.Options{Config: e.Config, First: e.Members, Store: storage.NewMemRows(), Machine: kv.Machine{}})
		if err != nil {
			t.Fatal(err)
		}
		if got := logs.Proves(points[len(points)-1], reached); got != want {
			t.Errorf("a state that has reached epoch %d of 3 is proven: %t", e.Config.Epoch, got)
		}
		reached.Close()
	}
}

func TestBuilderRefusesAFork(t *testing.T) {
	b, _, err := build(t, offering(t, 1), 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range b.downloads {
		d.offer.Closings.List = groupAfter(10 + i).Epoch.Chain
	}
	if err := b.readOffers(); err == nil || !strings.Contains(err.Error(), "nodes 0 and 1 disagree about the end of epoch 0") {
		t.Errorf("got %v", err)
	}
}

package sim

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// The hashes are what `tagma sim --runs 1 --messages 2000` of commit 357cff8 prints. Its
// saved runs show the same violation only as long as these runs do not change.
func TestProtocol1RunsAreThoseOfTheRelease(t *testing.T) {
	for _, c := range []struct {
		seed             uint64
		byzantine, trace string
	}{
		{1, "", "d1ae17ed41d2e95d"}, {2, "", "8d14aa38b2f365ef"}, {3, "", "090ccde72e2da051"}, {4, "", "b41a8b999a4feff2"},
		{5, "", "3663d899abe39add"}, {6, "", "531dcd1760752102"}, {7, "equivocate", "fec186da4086e3ae"}, {7, "twins", "f8a40e8237907082"},
	} {
		r := Run(c.seed, Options{Protocol: 1, Messages: 2000, Byzantine: c.byzantine})
		if got := fmt.Sprintf("%.8x", sha256.Sum256(r.Trace[:])); got != c.trace {
			t.Errorf("seed %d %s: trace %s, want %s", c.seed, c.byzantine, got, c.trace)
		}
	}
}

func TestSavedRunsKeepTheirProtocol(t *testing.T) {
	for asked, want := range map[int]int{0: protocol.Newest, 1: 1, 2: 2, 3: 3, 4: 4} {
		o := Options{Protocol: asked, N: 4, Tier: "model", Messages: 500, Record: true}
		first := Run(1, o)
		o.Choices = first.Choices
		text, err := json.Marshal(Script{Format: ScriptFormat, Seed: 1, Options: o})
		if err != nil {
			t.Fatal(err)
		}
		if asked == 1 { // as a release wrote it
			text = []byte(strings.Replace(string(text), `"protocol":1,`, "", 1))
		}
		var saved Script
		if err := json.Unmarshal(text, &saved); err != nil {
			t.Fatal(err)
		}
		if again := saved.Run(); first.Protocol != want || again.Protocol != want || again.Trace != first.Trace {
			t.Errorf("Protocol %d ran as %d and was replayed as %d, want the same run at %d", asked, first.Protocol, again.Protocol, want)
		}
	}
}

func TestUnknownProtocolIsRefused(t *testing.T) {
	for _, version := range []int{-1, protocol.Newest + 1} {
		if r := Run(1, Options{Protocol: version}); !strings.HasPrefix(r.Violation, "options: ") || r.Delivered > 0 {
			t.Errorf("protocol %d: %q after %d messages", version, r.Violation, r.Delivered)
		}
	}
}

// faultyAt returns a result that depends on its memory, under one protocol version only.
type faultyAt struct{ version, calls int }

func (m *faultyAt) Execute(_ machine.Rows, call machine.Call) []byte {
	if m.calls++; call.Protocol != m.version {
		return nil
	}
	return fmt.Append(nil, m.calls)
}

func TestCheckCoversEveryProtocol(t *testing.T) {
	testenv.FullTier(t)
	for version := protocol.Oldest; version <= protocol.Newest; version++ {
		var f failures
		Check(&f, func() machine.Machine { return &faultyAt{version: version} }, func(*Chooser) []byte { return nil })
		if want := fmt.Sprintf("under protocol %d,", version); len(f) != 1 || !strings.Contains(f[0], want) {
			t.Errorf("got %q, want one failure %s", f, want)
		}
	}
}

// A hostile client gains nothing, and the correct clients finish [I2] [I3] [I9].
func TestHostileClient(t *testing.T) {
	testenv.Slow(t)
	for version := protocol.Oldest; version <= protocol.Newest; version++ {
		var marks []string
		for seed := uint64(1); seed <= 3; seed++ {
			r := Run(seed, Options{Protocol: version, Hostile: true, N: 4, Tier: "model", Calm: true, Clients: 1, Operations: 20, Horizon: 6000})
			must(t, r)
			marks = append(marks, r.Marks...)
		}
		want := []string{"hostile request executed"}
		for _, a := range attacks {
			if version > protocol.Oldest || !a.needsDirectory {
				want = append(want, "attack: "+a.name)
			}
		}
		if missed := slices.DeleteFunc(want, func(mark string) bool { return slices.Contains(marks, mark) }); len(missed) > 0 {
			t.Errorf("protocol %d: no run reached %q", version, missed)
		}
	}
}

// A forged operation lacks only the right signature, and a checker notices if it takes effect.
func TestForgedOperationsWouldTakeEffect(t *testing.T) {
	for _, c := range []struct{ version, kind int }{
		{1, forgedUpgrade}, {1, forgedChange}, {protocol.Newest, forgedChange}, {protocol.Newest, forgedRenewal}, {protocol.Newest, forgedProposal},
	} {
		for _, entitled := range []bool{false, true} {
			w := newWorld(1, Options{Protocol: c.version, Hostile: true, N: 4, Tier: "model", Calm: true, Clients: 1, Operations: 5, Horizon: 1000})
			h, signer := w.hostile, w.hostile.confined[0]
			if entitled && c.kind == forgedRenewal {
				signer = w.signers[3]
			} else if entitled {
				signer = w.operator
			}
			w.call(10*millisecond, func() {
				h.send(h.confined[0], h.sign(h.confined[0], h.next(h.c, pbft.ClusterKeyspace), h.unauthorized(c.kind, 3, signer)), allNodes)
			})
			got := w.run().Violation
			if noticed := strings.HasPrefix(got, "access") || strings.HasPrefix(got, "I11"); entitled && !noticed || !entitled && got != "" {
				t.Errorf("%+v, with the right key %t: the violation is %q", c, entitled, got)
			}
		}
	}
}

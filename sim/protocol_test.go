package sim

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The hashes are what `tagma sim --runs 1 --messages 2000` of v0.8 prints. Its
// saved runs show the same violation only as long as these runs do not change.
func TestRunsAreThoseOfTheRelease(t *testing.T) {
	for _, c := range []struct {
		seed             uint64
		byzantine, trace string
	}{
		{1, "", "6b0e80295c9abea2"}, {2, "", "e4306d16683fc960"}, {3, "", "45326867714b6b52"}, {4, "", "3fffab2d660a102e"},
		{5, "", "ef9b1550a6a1f97d"}, {6, "", "6cb3590e783ccf70"}, {7, "equivocate", "6dd485c10f5fa95e"}, {7, "twins", "7a37aaecaa179542"},
	} {
		r := Run(c.seed, Options{Protocol: protocol.V8, Messages: 2000, Byzantine: c.byzantine})
		if got := fmt.Sprintf("%.8x", sha256.Sum256(r.Trace[:])); got != c.trace {
			t.Errorf("seed %d %s: trace %s, want %s", c.seed, c.byzantine, got, c.trace)
		}
	}
}

// A hostile client gains nothing, and the correct clients finish [I2] [I3] [I9].
func TestHostileClient(t *testing.T) {
	testenv.Slow(t)
	var marks []string
	for seed := uint64(1); seed <= 3; seed++ {
		r := Run(seed, Options{Hostile: true, N: 4, Tier: "model", Calm: true, Clients: 1, Operations: 20, Horizon: 6000})
		must(t, r)
		marks = append(marks, r.Marks...)
	}
	want := []string{"hostile request executed"}
	for _, a := range attacks {
		want = append(want, "attack: "+a.name)
	}
	if missed := slices.DeleteFunc(want, func(mark string) bool { return slices.Contains(marks, mark) }); len(missed) > 0 {
		t.Errorf("no run reached %q", missed)
	}
}

// A forged operation lacks only the right signature, and a checker notices if it takes effect.
func TestForgedOperationsWouldTakeEffect(t *testing.T) {
	for _, kind := range []int{forgedChange, forgedRenewal, forgedProposal} {
		for _, entitled := range []bool{false, true} {
			w := newWorld(1, Options{Hostile: true, N: 4, Tier: "model", Calm: true, Clients: 1, Operations: 5, Horizon: 1000})
			h, signer := w.hostile, w.hostile.confined[0]
			if entitled && kind == forgedRenewal {
				signer = w.signers[3]
			} else if entitled {
				signer = w.operator
			}
			w.call(10*millisecond, func() {
				h.send(h.confined[0], h.sign(h.confined[0], h.next(h.c, pbft.ClusterKeyspace), h.unauthorized(kind, 3, signer)), allNodes)
			})
			got := w.run().Violation
			if noticed := strings.HasPrefix(got, "access") || strings.HasPrefix(got, "I11"); entitled && !noticed || !entitled && got != "" {
				t.Errorf("kind %d, with the right key %t: the violation is %q", kind, entitled, got)
			}
		}
	}
}

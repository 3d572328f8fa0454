package localreads

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

const scannedKeys = 20_000

// clientIn connects a client with a key of its own from a zone.
func (w *world) clientIn(zone int) (*client.Client, auth.PublicKey) {
	w.gateways++
	o, h := w.cluster.Options, w.network.NewHost()
	o.Key = w.cluster.Key(fmt.Sprint("client-", w.gateways))
	h.Own(o.Key)
	w.place(h, zone, w.hosts)
	return testcluster.Connect(w, o), auth.PublicKey(o.Key.Public().(ed25519.PublicKey))
}

func (w *world) fill(c *client.Client) {
	for first := 0; first < scannedKeys; first += 100 {
		var txn kv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, "k", first+i)})
		}
		_, _, err := c.Txn(w.Context(), txn)
		w.must(err)
	}
}

// Most of a scan runs only on the two nodes of its zone, so it is what a liar could hide best.
func TestNoNodeCanHideAScanInItsZone(t *testing.T) {
	testenv.FullTier(t)
	run(t, func(w *world) {
		scanner, key := w.clientIn(0)
		scanner = scanner.Keyspace("scanned")
		w.fill(scanner)
		for began := time.Now(); time.Since(began) < 2*attribution.Period*time.Millisecond; w.pass(time.Second) {
			w.must(scanner.Pages(w.Context(), kv.Range{Interval: kv.Prefix([]byte("k"))}, func(kv.RangeReply, int64) error { return nil }))
		}
		operator := testcluster.Admin(w, w.cluster.Options)
		view, _, err := operator.View(w.Context())
		w.must(err)
		answers := map[int]control.Sources{}
		for _, n := range view.Nodes {
			answer, err := operator.Ask(w.Context(), route.Node{ID: n.ID, Node: n.Node}, 0, &control.GetSources{})
			w.must(err)
			answers[n.ID] = *answer.(*control.Sources)
		}
		isScan := func(p health.Pair) bool { return p.Keyspace == "scanned" && p.Client == key && p.Load > 40 }
		if all := health.ConfirmSources(view, answers); !slices.ContainsFunc(all.Pairs(), isScan) || len(all.Claims) > 0 {
			w.Errorf("without a liar, the sources are %v and the claims %v", all.Pairs(), all.Claims)
		}
		for liar := range answers {
			told := maps.Clone(answers)
			told[liar] = control.Sources{}
			all := health.ConfirmSources(view, told)
			w.Logf("node %d hides the scan: confirmed %v, claims %v", liar, all.Pairs(), all.Claims)
			shown := slices.ContainsFunc(all.Pairs(), isScan) || slices.ContainsFunc(all.Claims, func(c health.Claim) bool { return isScan(c.Pair) })
			if !shown || all.Clients()[key].Load == 0 {
				w.Errorf("node %d has hidden the scan", liar)
			}
		}
	})
}

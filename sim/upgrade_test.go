package sim

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/isolate"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// versionWriter stores and returns the version of each call, so the checkers
// notice a replica that switches at another slot, also when it replays its log.
type versionWriter struct{ seen map[int]bool }

func (m versionWriter) Execute(rows machine.Rows, call machine.Call) []byte {
	m.seen[call.Protocol] = true
	version := []byte{byte(call.Protocol)}
	rows.Set(call.Op, version)
	return version
}

// submitEnable sends an Enable for the newest epoch until a correct replica has executed one.
func submitEnable(w *World) {
	if w.phase > healed || slices.ContainsFunc(w.nodes, func(n *node) bool { return n.up && n.correct() && n.host.Protocol() == 2 }) {
		return
	}
	cfg := w.eras[len(w.eras)-1].cfg
	group, upgrade := protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch}, protocol.Upgrade{Version: 2}
	var consents [][]byte
	for id := range cfg.Members {
		consents = append(consents, group.Consent(upgrade, w.signers[id]))
	}
	q := message.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(epochMillis+w.now/millisecond))
	q.Session[8] = 1 // not the session of a membership change
	frame := message.NewRequest(w.cfg, w.operator, q, [][]byte{protocol.Enable(group.Order(upgrade, w.operator), consents)}).Frame()
	w.check.court.noted(frame)
	for _, n := range w.nodes {
		n.hear(w.operator.Public(), frame)
	}
	w.call(500*millisecond, func() { submitEnable(w) })
}

// TestUpgradeUnderFaults enables version 2 amid crashes, partitions, replaced
// members and Byzantine replicas.
func TestUpgradeUnderFaults(t *testing.T) {
	testenv.FullTier(t)
	const runs = 40
	crossed := 0
	for seed := uint64(1); seed <= runs; seed++ {
		m := versionWriter{map[int]bool{}}
		w := newWorld(seed, Options{Protocol: 1, Tier: "model", Messages: 4000, service: newService(
			CheckOptions{Machine: func() machine.Machine { return m }}.subject(isolate.NewClock(t)),
			func(c *Chooser, _ Exchange) []byte { return []byte{byte(c.Choose(8))} }, 1, 1,
		)})
		w.call(micros(seed)*10*millisecond, func() { submitEnable(w) })
		if r := w.run(); r.Violation != "" {
			t.Fatalf("seed %d: %s", seed, r.Violation)
		}
		if m.seen[1] && m.seen[2] {
			crossed++
		}
	}
	if crossed < runs/2 {
		t.Fatalf("only %d of %d runs executed under both versions", crossed, runs)
	}
}

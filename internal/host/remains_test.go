package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// remains reads what a crash left of a seat: no rows, and of its log the first
// records.
func (m *seat) remains(records int) *Remains {
	m.s.t.Helper()
	m.rows = storage.NewMemRows()
	r, err := OpenRemains(Options{Config: m.s.cfg, Verifier: auth.Ed25519{}, Machine: counter{}, Store: m.rows, Sessions: DefaultSessions(),
		Rules:   placement.Rules{Operators: []auth.PublicKey{m.s.client.Public()}},
		Allowed: func(k auth.PublicKey) bool { return k == m.s.client.Public() },
	}, Recovery{Boot: 1, Next: 1, Records: func(yield func([]byte) error) error {
		for _, record := range m.log.records[:records] {
			if err := yield(record); err != nil {
				return err
			}
		}
		return nil
	}})
	if err != nil {
		m.s.t.Fatal(err)
	}
	return r
}

// Another cluster goes on from two logs of four, one of which was away and the
// other of which lost that it executed the last slot: the certificate tells it.
func TestRemains(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.all[1].cut = true
	s.put("b")
	s.put("c")
	last := s.all[3].host.state.Record
	cut := len(s.all[3].log.records)
	for s.all[3].remains(cut).Executed() == message.Seq(last.Seq) {
		cut--
	}
	behind, newest := s.all[1].remains(len(s.all[1].log.records)), s.all[3].remains(cut)
	if behind.Executed() >= newest.Executed() || newest.Known() != message.Seq(last.Seq) || behind.Contradicts(newest) != 0 {
		t.Fatalf("one has slot %d, the other %d of %d", behind.Executed(), newest.Executed(), newest.Known())
	}
	if err := newest.Complete([]*Remains{behind, newest}); err != nil {
		t.Fatal(err)
	}
	base, err := newest.Seal()
	if err != nil || newest.state.History != last.History || base.Seq != message.Seq(last.Seq) {
		t.Fatalf("the state is that of slot %d, not %d: %v", base.Seq, last.Seq, err)
	}
	newest.Close()

	next := &squad{t: t, client: s.client, wall: s.wall, cfg: &message.Config{Cluster: wire.Digest{2}, Group: 1, Params: s.cfg.Params, Base: base}}
	for i := range 4 {
		next.cfg.Members = append(next.cfg.Members, seeded(byte(i+21)).Public())
	}
	for i := range 4 {
		m := next.add(byte(i + 21))
		if i != 2 { // one that lost its rows fetches them
			s.all[3].rows.Scan(nil, nil, func(key, value []byte) bool { m.rows.Set(key, value); return true })
			m.rows.Commit(uint64(base.Seq))
		}
		m.start(true, nil)
	}
	next.run(300)
	next.same(next.all...)
	next.all[0].cut = true
	next.put("d")
	next.same(next.all[1:]...)
	if value, _ := next.all[2].host.state.Rows.Get(rowKey("row")); string(value) != "abcd" {
		t.Errorf("the row is %q", value)
	}
	next.all[0].cut = false
	next.all[0].host.LinkUp(message.ToAll)
	next.run(300)
	next.same(next.all...)
}

// A member that was cut off while the members changed says that there are others
// by now.
func TestRemainsOfAnEndedEpoch(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	if m := s.all[0]; m.remains(len(m.log.records)).Over() {
		t.Fatal("over before it ended")
	}
	s = newSquad(t)
	s.put("a")
	s.replace(1, 11, s.client)
	m, records := s.all[0], len(s.all[0].log.records)
	r := m.remains(records)
	for ; !r.Over(); r = m.remains(records) {
		if epoch, _ := r.Epoch(); epoch == 0 {
			t.Fatal("its log tells of no change")
		}
		records--
	}
	if epoch, _ := r.Epoch(); epoch != 0 {
		t.Fatalf("epoch %d is over, and the next is known", epoch)
	}
}

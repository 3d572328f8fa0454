package host

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// noting is counter, except that the operation "note" also stores the machine's own text, if it has one.
type noting string

func (n noting) Execute(rows machine.Rows, call machine.Call) []byte {
	if string(call.Op) == "note" && n != "" {
		rows.Set([]byte("notes"), []byte(n))
	}
	return counter{}.Execute(rows, call)
}

// replaying returns the options with which a program executes a member's whole log.
func (s *squad) replaying(program machine.Machine) Options {
	o := s.offline(storage.NewMemRows())
	o.Machine = program
	return o
}

// restartWith kills a member, and starts it as a node does, with another program.
func (m *seat) restartWith(program machine.Machine) {
	m.s.t.Helper()
	if _, err := Replay(m.s.replaying(program), recoveryOf(m.log.records...)); err != nil {
		m.s.t.Fatalf("program %q does not start: %v", program, err)
	}
	m.machine = program
	m.start(false, nil)
}

// until runs the group until a condition holds for all members that run.
func (s *squad) until(what string, holds func(*Host) bool) {
	s.t.Helper()
	for range 600 {
		if !slices.ContainsFunc(s.all, func(m *seat) bool { return m.host != nil && !holds(m.host) }) {
			return
		}
		s.run(10)
	}
	s.t.Fatalf("not all replicas %s", what)
}

func (s *squad) wantInnocent() {
	s.t.Helper()
	for id, m := range s.all {
		if held := m.host.Report().Held; len(held) > 0 || m.host.Halted() != message.ReasonNone {
			s.t.Fatalf("replica %d holds the evidence %+v, and has halted for %v", id, held, m.host.Halted())
		}
	}
}

func hasNoQuorum(h *Host) bool { return h.divergence().NoQuorum }

func serves(h *Host) bool { return h.Report().State == "" }

// splitSquad has executed "a" and "note", with one program for each member.
func splitSquad(t *testing.T, programs ...noting) *squad {
	s := newSquadOf(t, len(programs))
	s.put("a")
	s.run(150)
	for id, m := range s.all {
		m.restartWith(programs[id])
	}
	s.put("note")
	return s
}

// A seed chooses the size of the group, its programs, which messages are lost and who crashes.
func TestGroupWhoseStatesDifferStopsAndResumes(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Runs(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulateDivergence(t, seed) })
	}
}

func simulateDivergence(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	layouts := [][]noting{{"", "", "x", "x"}, {"w", "x", "y", "z"}, {"", "", "x", "y"}, {"", "", "", "x", "x", "x"}, {"", "", "", "", "x", "x", "y"}}
	programs := layouts[seed%uint64(len(layouts))]
	random.Shuffle(len(programs), func(i, j int) { programs[i], programs[j] = programs[j], programs[i] })
	s := splitSquad(t, programs...)
	s.lost = func(letter) bool { return random.IntN(20) == 0 }
	s.until("know that no quorum can sign", hasNoQuorum)
	s.lost = nil

	crashed := s.all[random.IntN(len(s.all))]
	if crashed.restartWith(crashed.machine); !hasNoQuorum(crashed.host) {
		t.Fatal("a restart ends the verdict")
	}
	s.run(500) // the restart causes an empty slot
	before := s.all[0].host.state.Seq
	s.ask([]byte("space"), []byte("unheard"), s.client)
	for id, m := range s.all {
		if len(m.results) > 0 || !hasNoQuorum(m.host) || m.host.state.Seq > before {
			t.Fatalf("replica %d says %q, has answered %d writes, and has gone from slot %d to %d", id, m.host.Report().State, len(m.results), before, m.host.state.Seq)
		}
	}
	s.wantInnocent()

	chosen := programs[random.IntN(len(programs))]
	for _, s.acceptRollback = range []bool{false, true} {
		if slices.ContainsFunc(s.all, func(m *seat) bool { return !hasNoQuorum(m.host) }) {
			t.Fatal("the group serves again without consent, although its versions have not jumped")
		}
		for _, m := range s.all {
			m.host = nil
		}
		for _, id := range random.Perm(len(s.all)) {
			s.all[id].restartWith(chosen)
			s.run(random.IntN(150))
		}
		s.run(500)
	}
	s.until("serve again", serves)
	s.put("b")
	s.until("have a stable state", func(h *Host) bool { return uint64(h.Stable()) == h.state.Seq && h.Stable() == s.all[0].host.Stable() })
	s.wantInnocent()
	for _, m := range s.all {
		if row, _ := m.host.state.Rows.Get(append(exec.MachinePrefix([]byte("space")), "row"...)); string(row) != "anoteb" {
			t.Fatalf("I5: the writes are %q", row)
		}
		if m.start(false, nil); m.host.diverged() {
			t.Fatal("a restart brings the verdict back")
		}
	}
}

// bumping is noting for a group that can roll back.
type bumping struct{ noting }

func (bumping) Bump(machine.Rows, machine.Bump) {}

// stateRollback has members state the next rollback, as their nodes would.
func (s *squad) stateRollback(members ...*seat) {
	for _, author := range members {
		s.number++
		q := message.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
		binary.BigEndian.PutUint64(q.Session[8:], s.number)
		op := &control.Witness{Statements: []control.Statement{author.host.exec.Control().RollbackStatement()}}
		f := message.NewRequest(s.cfg, author.signer, q, [][]byte{control.EncodeOp(s.cfg.Group, op)}).Frame()
		for _, m := range s.all {
			m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: author.signer.Public()}, f) })
		}
		s.run(20)
	}
}

// The second round shows that an earlier rollback, which is stable, does not count.
func TestRestartedGroupWaitsForOneRollback(t *testing.T) {
	t.Parallel()
	s := newSquadAt(t, 4, protocol.Newest)
	s.acceptRollback = true // it is only for a group that cannot roll back
	restart := func(programs ...noting) {
		for id, m := range s.all {
			m.machine = bumping{programs[id]}
			m.start(false, nil)
		}
		s.run(500)
	}
	for range 2 {
		s.put("a")
		s.run(300)
		restart("", "", "x", "x")
		s.put("note")
		s.until("know that no quorum can sign", hasNoQuorum)
		restart("", "", "", "")
		s.until("wait for a rollback", func(h *Host) bool { return hasNoQuorum(h) && h.Plane().OwesRollback() })

		restart("", "", "x", "x")
		s.stateRollback(s.all[:3]...)
		first := s.all[0].host
		decided := first.state.Seq
		s.stateRollback(s.all[3])
		if first.Plane().OwesRollback() || first.state.Seq != decided {
			t.Fatalf("after the rollback in slot %d, the group is at slot %d, and owes another: %t", decided, first.state.Seq, first.Plane().OwesRollback())
		}
		restart("", "", "", "")
		s.until("serve again", serves)
	}
}

// With one member down, two others outvote the one with a new program, and need its signature.
func TestOutvotedReplicaServesAgainWithTheOthersProgram(t *testing.T) {
	t.Parallel()
	s := splitSquad(t, "", "", "x", "")
	s.all[3].host = nil
	odd := s.all[2]
	s.run(300)
	if d := odd.host.divergence(); d.Seq == 0 || d.NoQuorum || !serves(s.all[0].host) {
		t.Fatalf("the verdict is %+v, and replica 0 says %q", d, s.all[0].host.Report().State)
	}
	odd.restartWith(noting(""))
	s.ask([]byte("space"), []byte("b"), s.client)
	s.until("serve again", serves)
	s.put("c")
}

// A slot that was ordered before the verdict, or by a faulty primary, still executes.
func TestNoResultLeavesAfterTheVerdict(t *testing.T) {
	t.Parallel()
	s := splitSquad(t, "", "", "x", "x")
	m, q := s.all[0], message.NewRequest(s.cfg, s.client, message.Request{Keyspace: []byte("space"), Number: 7}, [][]byte{{1}})
	for _, sent := range []bool{true, false} {
		clear(m.results)
		if m.host.send(&exec.Reply{Request: q, Reply: message.Reply{Status: message.Done}}); (len(m.results) > 0) != sent {
			t.Errorf("the replica says %q, and has sent %d results", m.host.Report().State, len(m.results))
		}
		s.until("know that no quorum can sign", hasNoQuorum)
	}
}

func TestFirstDifference(t *testing.T) {
	t.Parallel()
	s := splitSquad(t, "", "", "x", "x")
	open := func(program noting) *Remains {
		r, err := OpenDiverged(s.replaying(program), recoveryOf(s.all[0].log.records...))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(r.Close)
		return r
	}
	for _, pair := range [][2]noting{{"", "x"}, {"x", ""}, {"x", "yy"}, {"x", "x"}} {
		d, err := open(pair[0]).FirstDifference(open(pair[1]))
		if err != nil || (d == nil) != (pair[0] == pair[1]) {
			t.Fatalf("programs %q differ in %+v: %v", pair, d, err)
		}
		for i := 0; d != nil && i < 2; i++ {
			if string(d.Key) != "notes" || !bytes.Equal(d.Values[i], []byte(pair[i])) || (d.Values[i] == nil) != (pair[i] == "") {
				t.Errorf("programs %q differ in %+v", pair, d)
			}
		}
	}
}

// The two others go on with the outvoted replica's votes until the log is full. Only the fourth can then sign a slot.
func TestFullLogWaitsForTheReplicaThatIsDown(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	s := splitSquad(t, "", "", "x", "")
	s.all[3].host = nil
	first, odd := s.all[0], s.all[2]
	high := uint64(first.host.Stable() + s.cfg.Params.Log)
	for number := range 2 * uint64(s.cfg.Params.Log) {
		q := message.Request{Keyspace: []byte("space"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
		binary.BigEndian.PutUint64(q.Session[8:], 1<<32+number)
		f := message.NewRequest(s.cfg, s.client, q, [][]byte{{'b'}}).Frame()
		for _, m := range s.all[:3] {
			m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
		}
		if s.run(3); first.host.state.Seq == high {
			break
		}
	}
	s.run(300) // it signs the last slot too
	odd.restartWith(noting(""))
	if s.run(500); first.host.state.Seq != high || !odd.host.diverged() {
		t.Fatalf("the group is at slot %d of %d, and replica 2 says %q", first.host.state.Seq, high, odd.host.Report().State)
	}
	s.all[3].start(false, nil)
	s.until("have a stable state", func(h *Host) bool { return uint64(h.Stable()) >= high && serves(h) })
	s.put("c")
}

// A node exits as soon as a replica has halted, and sends nothing that still waits for the log.
func TestDivergedReplicaHaltsOnceItsCheckpointHasLeft(t *testing.T) {
	t.Parallel()
	s := newSquad(t)
	m := s.all[0]
	s.mail = nil
	m.host.eff = pbft.Effects{Records: [][]byte{{0}}, Sends: []message.Send{{To: 1}}, Sync: true, Halt: message.ReasonDiverged}
	m.host.apply()
	before := m.host.Halted()
	m.host.barrier.synced = uint64(len(m.log.records))
	m.host.barrier.release(m.host.sendAll)
	if before != message.ReasonNone || m.host.Halted() != message.ReasonDiverged || len(s.mail) != 1 {
		t.Errorf("the replica has halted for %v before the sync and for %v after it, and has sent %d frames", before, m.host.Halted(), len(s.mail))
	}
}

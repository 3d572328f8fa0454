package protocol1

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

func signer(seed byte) auth.Signer {
	return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)))
}

var caller, operator, stranger = signer(100), signer(101), signer(102)

// group runs hosts over a lossless in-memory network. Its wall clock moves only when
// a test moves it, so batch times do not depend on how many ticks a step takes.
type group struct {
	t        *testing.T
	replicas []*replica
	cfg      *pbft.Config
	members  *placement.Configuration
	ticks    pbft.Ticks
	wall     int64

	keyspace string
	session  pbft.SessionID
	number   uint64

	reply      *pbft.Reply // to the request in flight
	stable     pbft.Event  // replica 0's newest stable checkpoint
	transcript []string
}

// replica is a host with its log and its network interface.
type replica struct {
	*host.Host
	g        *group
	id       int
	position uint64
	inbox    []delivery
}

type delivery struct {
	from  host.Source
	frame *wire.Frame
}

func (r *replica) Append([]byte) uint64 {
	r.position++
	return r.position
}

func (r *replica) ToReplica(id int, f *wire.Frame) {
	if id < len(r.g.replicas) {
		to := r.g.replicas[id]
		to.inbox = append(to.inbox, delivery{host.Source{Replica: r.id}, f})
	}
}

func (r *replica) ToClient(_ auth.PublicKey, f *wire.Frame) {
	m, err := pbft.Decode(r.g.cfg.At(f.Epoch), f)
	if err != nil {
		r.g.t.Fatal(err)
	}
	if p, ok := m.Reply(); ok && (p.Full || p.Status != pbft.Done) {
		r.g.reply = p
	}
}

// newGroup starts the first running of size members. When the test ends, its
// transcript is compared with the golden file of the test's name.
func newGroup(t *testing.T, size, running int) *group {
	g := &group{t: t, wall: 1_800_000_000_000, keyspace: "default", members: &placement.Configuration{}}
	for id := range size {
		g.members.Nodes = append(g.members.Nodes, placement.Node{Key: signer(byte(id)).Public(), Address: fmt.Sprintf("node-%d:7400", id)})
	}
	g.cfg = &pbft.Config{Cluster: wire.Digest{1}, Group: 1, Members: g.members.Keys(), Params: pbft.Params{
		Window: 8, Interval: 16, Log: 32, IntervalSize: 2 << 20, BatchSize: 1 << 20, BatchCount: 64,
		ViewTimeout: 50, ViewMax: 3000, Quiet: 5, StatusMin: 5, StatusMax: 500, TimeBound: 1000,
		PendingCount: 4096, PendingSize: 64 << 20, ClientCount: 64, ClientSize: 8 << 20,
	}}
	for id := range running {
		g.replicas = append(g.replicas, &replica{g: g, id: id})
	}
	for _, r := range g.replicas {
		g.open(r)
	}
	g.newSession(0)
	t.Cleanup(g.compare)
	return g
}

func (g *group) open(r *replica) {
	var err error
	r.Host, err = host.Open(host.Options{
		Config: g.cfg, First: g.members, Signer: signer(byte(r.id)), Verifier: auth.Ed25519{},
		Rules:   placement.Rules{Operators: []auth.PublicKey{operator.Public()}, Renewal: true},
		Machine: kv.Machine{}, Store: storage.NewMemRows(), Log: r, Outbox: r, Sessions: host.DefaultSessions(),
		Allowed: func(key auth.PublicKey) bool { return key == caller.Public() },
		Event: func(e pbft.Event) {
			if r.id == 0 && e.Kind == pbft.EventStable {
				g.stable = e
			}
		},
		Epoch: func(cfg *pbft.Config, members *placement.Configuration) {
			if cfg.Epoch > g.cfg.Epoch {
				g.cfg, g.members = cfg, members
			}
		},
	}, host.Recovery{Clean: true, Boot: 1, Next: 1, Records: func(func([]byte) error) error { return nil }})
	if err != nil {
		g.t.Fatal(err)
	}
}

// tick advances logical time and delivers messages until none is left.
func (g *group) tick() {
	g.ticks++
	for busy := true; busy; {
		for _, r := range g.replicas {
			r.Begin(g.ticks, g.wall)
			inbox := r.inbox
			r.inbox = nil
			for _, d := range inbox {
				r.Receive(d.from, d.frame)
			}
			for r.End(); r.NeedsSync(); r.End() {
				r.Synced(r.position)
			}
			if r.Halted() != pbft.ReasonNone || r.Err() != nil {
				g.t.Fatalf("replica %d halted: %v, %v", r.id, r.Halted(), r.Err())
			}
		}
		busy = false
		for _, r := range g.replicas {
			busy = busy || len(r.inbox) > 0
		}
	}
}

func (g *group) until(what string, done func() bool) {
	for range 10_000 {
		if g.tick(); done() {
			return
		}
	}
	g.t.Fatalf("no %s after step %d", what, len(g.transcript))
}

// note adds a line to the transcript, with the state root once nothing is left to do.
func (g *group) note(format string, args ...any) {
	r := g.replicas[0]
	g.until("stable checkpoint", func() bool {
		return (r.Due() == 0 || r.Due() > g.wall) && g.stable.Seq == r.Report().Executed
	})
	g.transcript = append(g.transcript, fmt.Sprintf("slot %d root %x: ", g.stable.Seq, g.stable.Digest[:12])+fmt.Sprintf(format, args...))
}

// wait advances the wall clock.
func (g *group) wait(millis int64) {
	g.wall += millis
	g.note("wait %d ms", millis)
}

// newSession opens a session by a clock that is skew milliseconds ahead.
func (g *group) newSession(skew int64) {
	binary.BigEndian.PutUint64(g.session[:], uint64(g.wall+skew))
	binary.BigEndian.PutUint64(g.session[8:], binary.BigEndian.Uint64(g.session[8:])+1)
	g.number = 0
}

// exchange sends a request in the current session and returns the reply.
func (g *group) exchange(number, acked uint64, ops ...[]byte) *pbft.Reply {
	q := pbft.Request{Keyspace: []byte(g.keyspace), Session: g.session, Number: number, Acked: acked}
	frame := pbft.NewRequest(g.cfg, caller, q, ops).Frame()
	for _, r := range g.replicas {
		r.inbox = append(r.inbox, delivery{host.Source{Replica: pbft.FromClient, Client: caller.Public()}, frame})
	}
	g.reply = nil
	g.until("reply", func() bool { return g.reply != nil })
	return g.reply
}

// request is exchange, recorded in the transcript.
func (g *group) request(name string, number, acked uint64, ops ...[]byte) {
	p := g.exchange(number, acked, ops...)
	g.note("%s: %v %x%s", name, p.Status, p.Digest[:8], g.describe(p, len(ops)))
}

// describe makes the transcript readable; the reply's digest is what pins the result.
func (g *group) describe(p *pbft.Reply, count int) string {
	results, err := pbft.DecodeResults(p.Result, count)
	if err != nil || count == 0 {
		return ""
	}
	last := results[count-1]
	if g.keyspace == string(pbft.ClusterKeyspace) {
		return fmt.Sprintf(" %q", last)
	}
	result, err := kv.DecodeResult(last)
	if err != nil {
		return " no result"
	}
	return fmt.Sprintf(" code %d revision %d", result.Code, result.Revision)
}

// send records the session's next request.
func (g *group) send(name string, ops ...[]byte) {
	g.number++
	g.request(name, g.number, g.number-1, ops...)
}

// do sends each operation in a request of its own.
func (g *group) do(name string, ops ...kv.Op) {
	for _, op := range ops {
		g.send(name, op.Encode())
	}
}

func (g *group) compare() {
	if g.t.Failed() {
		return
	}
	name, got := strings.TrimPrefix(g.t.Name(), "TestGolden")+".txt", append(g.transcript, "")
	if os.Getenv("RECORD_RELEASE") != "" {
		if err := os.WriteFile(filepath.Join("testdata", name), []byte(strings.Join(got, "\n")), 0o644); err != nil {
			g.t.Error(err)
		}
		return
	}
	golden, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		g.t.Fatal(err)
	}
	for i, want := range strings.Split(string(golden), "\n") {
		if got[i] != want {
			g.t.Fatalf("testdata/%s:%d: protocol 1 changed; gate the change on a later protocol version\nthis build: %s\n   release: %s", name, i+1, got[i], want)
		}
	}
}

package workload

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// Signer returns a fixed key. Those of nodes have the node's ID as their seed.
func Signer(seed byte) auth.Signer {
	return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)))
}

// A client, an operator, and a key that is neither.
var Caller, Operator, Stranger = Signer(100), Signer(101), Signer(102)

// Client is the sender of a group's requests, with its current session.
type Client struct {
	Signer   auth.Signer
	Keyspace string

	session message.SessionID
	number  uint64
}

// Group runs hosts over a lossless in-memory network.
type Group struct {
	*Transcript
	Client
	Config  *message.Config
	Members *placement.Configuration
	Label   string // precedes its lines in the transcript

	replicas []*replica
	ticks    message.Ticks
	reply    *message.Reply // to the request in flight
	stable   pbft.Event     // replica 0's newest stable checkpoint
}

// replica is a host with its log and its network interface.
type replica struct {
	*host.Host
	g        *Group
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
	if message.Kind(f.Kind) != message.KindReply {
		return
	}
	m, err := message.Decode(r.g.Config.At(f.Epoch), f)
	if err != nil {
		r.g.T.Fatal(err)
	}
	if p, ok := m.Reply(); ok && (p.Full || p.Status != message.Done) {
		r.g.reply = p
	}
}

// Node returns the key and address of a node.
func Node(id int) placement.Node {
	return placement.Node{Key: Signer(byte(id)).Public(), Address: fmt.Sprintf("node-%d:7400", id)}
}

// Start runs the first running of size members, which are the nodes from 0.
func (t *Transcript) Start(size, running int) *Group {
	return t.StartGroup(t.version.Group, 0, size, running, t.version.Configure)
}

// StartGroup is Start for any group, on the nodes from first. configure may be nil.
func (t *Transcript) StartGroup(id uint64, first, size, running int, configure func(*host.Options)) *Group {
	g := &Group{Transcript: t, Members: &placement.Configuration{}}
	for seat := range size {
		g.Members.Nodes = append(g.Members.Nodes, Node(first+seat))
	}
	g.Config = &message.Config{Cluster: wire.Digest{1}, Group: id, Members: g.Members.Keys(), Params: message.Params{
		Window: 8, Interval: 16, Log: 32, IntervalSize: 2 << 20, BatchSize: 1 << 20, BatchCount: 64,
		ViewTimeout: 50, ViewMax: 3000, Quiet: 5, StatusMin: 5, StatusMax: 500, TimeBound: 1000,
		PendingCount: 4096, PendingSize: 64 << 20, ClientCount: 64, ClientSize: 8 << 20,
	}}
	for id := range running {
		g.replicas = append(g.replicas, &replica{g: g, id: id})
	}
	for _, r := range g.replicas {
		g.open(r, Signer(byte(first+r.id)), configure)
	}
	g.Use(Caller, "default")
	return g
}

func (g *Group) open(r *replica, key auth.Signer, configure func(*host.Options)) {
	o := host.Options{
		Config: g.Config, First: g.Members, Signer: key, Verifier: auth.Ed25519{},
		Rules:   placement.Rules{Operators: []auth.PublicKey{Operator.Public()}, Renewal: true},
		Machine: kv.Machine{}, Store: storage.NewMemRows(), Log: r, Outbox: r, Sessions: host.DefaultSessions(),
		Allowed: func(key auth.PublicKey) bool { return key == Caller.Public() },
		Event: func(e pbft.Event) {
			if r.id == 0 && e.Kind == pbft.EventStable {
				g.stable = e
			}
		},
		Epoch: func(cfg *message.Config, members *placement.Configuration) {
			if cfg.Epoch > g.Config.Epoch {
				g.Config, g.Members = cfg, members
			}
		},
	}
	if configure != nil {
		configure(&o)
	}
	var err error
	r.Host, err = host.Open(o, host.Recovery{Clean: true, Boot: 1, Next: 1, Records: func(func([]byte) error) error { return nil }})
	if err != nil {
		g.T.Fatal(err)
	}
}

// tick advances logical time and delivers messages until none is left.
func (g *Group) tick() {
	g.ticks++
	for busy := true; busy; {
		for _, r := range g.replicas {
			r.Begin(g.ticks, g.Wall)
			inbox := r.inbox
			r.inbox = nil
			for _, d := range inbox {
				r.Receive(d.from, d.frame)
			}
			for r.End(); r.NeedsSync(); r.End() {
				r.Synced(r.position)
			}
			if r.Halted() != message.ReasonNone || r.Err() != nil {
				g.T.Fatalf("replica %d halted: %v, %v", r.id, r.Halted(), r.Err())
			}
		}
		busy = false
		for _, r := range g.replicas {
			busy = busy || len(r.inbox) > 0
		}
	}
}

// Host returns the first replica.
func (g *Group) Host() *host.Host { return g.replicas[0].Host }

// Until runs the group until done returns true.
func (g *Group) Until(what string, done func() bool) {
	for range 10_000 {
		if g.tick(); done() {
			return
		}
	}
	g.T.Fatalf("no %s after step %d", what, len(g.lines))
}

// Note adds a line to the transcript, with the state root once nothing is left to do.
func (g *Group) Note(format string, args ...any) {
	r := g.replicas[0]
	g.Until("stable checkpoint", func() bool {
		return (r.Due() == 0 || r.Due() > g.Wall) && g.stable.Seq == r.Report().Executed
	})
	g.lines = append(g.lines, g.Label+fmt.Sprintf("slot %d root %x: ", g.stable.Seq, g.stable.Digest[:12])+fmt.Sprintf(format, args...))
}

// Wait advances the wall clock.
func (g *Group) Wait(millis int64) {
	g.Wall += millis
	g.Note("wait %d ms", millis)
}

// NewSession opens a session by a clock that is skew milliseconds ahead.
func (g *Group) NewSession(skew int64) {
	binary.BigEndian.PutUint64(g.session[:], uint64(g.Wall+skew))
	g.sessions++
	binary.BigEndian.PutUint64(g.session[8:], g.sessions)
	g.number = 0
}

// SkipNumbers leaves out so many request numbers of the session.
func (g *Group) SkipNumbers(count uint64) { g.number += count }

// Use opens a session of a key in a keyspace.
func (g *Group) Use(key auth.Signer, keyspace string) {
	g.Client = Client{Signer: key, Keyspace: keyspace}
	g.NewSession(0)
}

func (g *Group) post(number, acked uint64, ops [][]byte) {
	q := message.Request{Keyspace: []byte(g.Keyspace), Session: g.session, Number: number, Acked: acked}
	frame := message.NewRequest(g.Config, g.Signer, q, ops).Frame()
	for _, r := range g.replicas {
		r.inbox = append(r.inbox, delivery{host.Source{Replica: pbft.FromClient, Client: g.Signer.Public()}, frame})
	}
	g.reply = nil
}

// Post sends the session's next request, and does not wait.
func (g *Group) Post(ops ...[]byte) {
	g.number++
	g.post(g.number, g.number-1, ops)
}

// Reply waits for the reply to the last request.
func (g *Group) Reply() *message.Reply {
	g.Until("reply", func() bool { return g.reply != nil })
	return g.reply
}

// exchange sends a request in the current session and returns the reply.
func (g *Group) exchange(number, acked uint64, ops ...[]byte) *message.Reply {
	g.post(number, acked, ops)
	return g.Reply()
}

// request is exchange, recorded in the transcript.
func (g *Group) request(name string, number, acked uint64, ops ...[]byte) {
	p := g.exchange(number, acked, ops...)
	g.Note("%s: %v %x%s", name, p.Status, p.Digest[:8], g.describe(p, len(ops)))
}

// describe makes the transcript readable; the reply's digest is what pins the result.
func (g *Group) describe(p *message.Reply, count int) string {
	results, err := message.DecodeResults(p.Result, count)
	if err != nil || count == 0 {
		return ""
	}
	last := results[count-1]
	if g.Keyspace == string(pbft.ClusterKeyspace) {
		return fmt.Sprintf(" %q", last)
	}
	result, err := kv.DecodeResult(last)
	if err != nil {
		return " no result"
	}
	return fmt.Sprintf(" code %d revision %d", result.Code, result.Revision)
}

// Send records the session's next request.
func (g *Group) Send(name string, ops ...[]byte) {
	g.number++
	g.request(name, g.number, g.number-1, ops...)
}

// Do sends each operation in a request of its own.
func (g *Group) Do(name string, ops ...kv.Op) {
	for _, op := range ops {
		g.Send(name, op.Encode())
	}
}

// Repeat records the session's last request again.
func (g *Group) Repeat(name string, op kv.Op) { g.request(name, g.number, g.number-1, op.Encode()) }

package client

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// scriptedGroup is four members on loopback that serve the keyspaces of a model, as a test tells
// them to. They reach what a stand-in cannot: the questions that a client puts to single members.
// Set the functions before connect. They are called one at a time.
type scriptedGroup struct {
	*model
	genesis *Genesis

	turn  sync.Mutex
	epoch *directory.Epoch
	query func(seat int, op []byte) []byte                        // a read of the cluster keyspace
	order func(seat int, op []byte) (message.ReplyStatus, []byte) // a request of one operation
	prove func(seat int, q *control.Query) *control.Proof         // nil is silence
}

// clientKey is the number of the only client of a testGenesis.
const clientKey = 100

func newScriptedGroup(t *testing.T) *scriptedGroup {
	g := &scriptedGroup{model: newModel(t, protocol.Newest), genesis: testGenesis(4)}
	g.turn.Lock()
	defer g.turn.Unlock()
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	for seat := range g.genesis.Nodes {
		identity, err := transport.NewIdentity(testKey(seat))
		g.must(err)
		inbox := transport.NewInbox(0)
		server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: inbox, Allow: func(transport.Key) bool { return true }})
		g.must(err)
		t.Cleanup(func() { _ = server.Close() })
		g.genesis.Nodes[seat].Address = server.Addr().String()
		serving.Go(func() { g.serve(seat, inbox) })
	}
	first, err := files.FirstDirectory(g.genesis, nil)
	g.must(err)
	g.epoch = first.Epoch
	return g
}

func (g *scriptedGroup) connect(key int, keyspace string) *Client {
	g.turn.Lock() // the members see what the test has set so far
	c, err := Open(Options{Genesis: g.genesis, Key: testKey(key), Keyspace: keyspace, Timeout: time.Minute})
	g.turn.Unlock()
	g.must(err)
	g.t.Cleanup(c.Close)
	c.conn.AwaitLinks(g.t.Context())
	return c
}

func (g *scriptedGroup) serve(seat int, inbox *transport.Inbox) {
	for {
		select {
		case <-g.t.Context().Done():
			return
		case <-inbox.Ready():
		}
		for _, x := range inbox.Drain(nil, 64) {
			if f, err := wire.Decode(x.Frame); err != nil {
				g.t.Error(err)
			} else if answer := g.answer(seat, auth.PublicKey(x.From.Key()), f); answer != nil {
				x.From.Send(answer.Raw())
			}
		}
	}
}

func (g *scriptedGroup) answer(seat int, from auth.PublicKey, f *wire.Frame) *wire.Frame {
	g.turn.Lock()
	defer g.turn.Unlock()
	cfg := g.epoch.Config
	if p, err := control.Decode(cfg.Cluster, f); err == nil {
		switch m := p.Body.(type) {
		case *control.GetProof:
			answer := g.prove(seat, &m.Query)
			if answer == nil {
				return nil
			}
			p.Body = answer
		case *control.GetRoute:
			p.Body = &control.Route{}
		case *control.GetCheckpoint:
			p.Body = &control.Checkpoint{}
		}
		return p.Frame(cfg.Cluster)
	}
	if f.Epoch < cfg.Epoch {
		return (&message.Epochs{Closings: g.epoch.Chain}).Frame(cfg)
	}
	m, err := message.Decode(cfg, f)
	if err != nil {
		return nil
	}
	if q, ok := m.Read(); ok {
		return g.read(seat, from, q).Frame(cfg, seat)
	}
	q, ok := m.Request()
	if !ok {
		return nil
	}
	reply, results := message.Reply{Session: q.Session, Number: q.Number, Seq: 1, Status: message.Done, Full: true}, wire.Writer{}
	q.Each(func(op []byte) {
		if status, result := g.order(seat, op); status == message.Done {
			message.EncodeResults(&results, result)
		} else {
			message.EncodeRejected(&results, status)
		}
	})
	reply.Result, reply.Digest = results.B, message.ResultDigest(results.B)
	return reply.Frame(cfg, seat)
}

func (g *scriptedGroup) read(seat int, from auth.PublicKey, q *message.Read) *message.ReadAnswer {
	a := &message.ReadAnswer{Nonce: q.Nonce, Seq: 1}
	for _, op := range q.Ops {
		var out conn.Outcome
		if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
			out.Result = g.query(seat, op)
		} else {
			out = g.execute(from, q.Keyspace, &conn.Call{Op: op, Read: true})
		}
		a.Items = append(a.Items, message.ReadItem{Version: out.Version, Digest: message.ResultDigest(out.Result), Full: true, Result: out.Result})
	}
	return a
}

// stable returns a quorum of checkpoint votes.
func (g *scriptedGroup) stable(root, mark wire.Digest) []byte {
	var body, votes wire.Writer
	body.U64(1)
	body.I64(1000)
	body.Raw(slices.Concat(root[:], mark[:]))
	votes.U16(3)
	for seat := range 3 {
		header := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: g.epoch.Config.Cluster, Author: uint16(seat)}
		votes.Bytes(wire.EncodeSigned(header, body.B, auth.NewSigner(testKey(seat)).Sign).Raw())
	}
	return votes.B
}

// shrink ends the first epoch, and removes the last member. A script may call it.
func (g *scriptedGroup) shrink() {
	next := &placement.Configuration{Epoch: 1, Previous: g.epoch.Members.Digest(), Nodes: g.epoch.Members.Nodes[:3]}
	var w wire.Writer
	w.Bytes(next.Encode())
	w.Bytes(g.stable(wire.Digest{1}, next.Digest()))
	r := wire.NewReader(w.B)
	g.epoch = g.epoch.After(0, []*message.Closing{message.DecodeClosing(&r)})
}

// checkpoint certifies the model's keyspaces as they are, and returns a correct member's prove for that state.
func (g *scriptedGroup) checkpoint() func(int, *control.Query) *control.Proof {
	const beforeVersion, machinePart = 105, 1 // of a group's record, and of a keyspace's rows
	rows, err := engine.Open(engine.Options{Store: storage.NewMemRows(), Run: func(work, done func()) { work(); done() }})
	g.must(err)
	for name, keyspace := range g.keyspaces {
		hash := sha256.Sum256([]byte(name))
		keyspace.Scan(nil, nil, func(key, value []byte) bool {
			rows.Write(engine.Set, slices.Concat([]byte{engine.SpaceRows}, hash[:], []byte{machinePart}, key), value)
			return true
		})
	}
	served := directory.Everything()
	record := slices.Concat(make([]byte, beforeVersion), []byte{protocol.Newest}, codec.Encode(&directory.Summary{Served: served.Digest()}), []byte{0})
	version := rows.Freeze(1, record)
	var certificate directory.Certificate
	rows.Hash(version, true, nil, func(root wire.Digest) { certificate.Stable = g.stable(root, wire.Digest{}) })
	return func(_ int, q *control.Query) *control.Proof {
		return proof.Record(kv.Machine{}, version, certificate, served, q).Prove()
	}
}

// expectError requires an error that has some text, or none if the text is empty.
func expectError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %q", what, err, text)
	}
}

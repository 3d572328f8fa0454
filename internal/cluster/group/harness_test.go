package group

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// Numbers of keys. Group 0 is on nodes 0 to 3 and group 1 on nodes 4 to 7.
const (
	spareID = 8 + iota
	operatorID
	clientID
	backupID
	strangerID
)

var testKeys = func() (keys []auth.PublicKey) {
	for id := range strangerID + 1 {
		keys = append(keys, directorytest.Signer(id).Public())
	}
	return keys
}()

// Each group owns one half of the hash space.
var halves = []directory.Ranges{{{Hi: directory.Space / 2}}, {{Lo: directory.Space / 2, Hi: directory.Space}}}

// harness runs the slots of one group, as a host does.
type harness struct {
	*State
	t       *testing.T
	e       *Env
	genesis *directory.Founding
	outcome Outcome // of the last slot
}

// unfounded returns a group before its first slot.
func unfounded(t *testing.T, id uint64, version int) *harness {
	f := &directory.Founding{Operators: []directory.Operator{{Key: testKeys[operatorID]}}, Threshold: 1, Renewal: true,
		Policy: directory.FirstPolicy(version),
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: halves[0]}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: halves[1]}}}
	f.Policy.Settings.PageBytes, f.Policy.Threshold = 256, f.Threshold
	f.Policy.SetOperators(f.Operators)
	f.Policy.Put(directory.Client{Key: testKeys[clientID], Rights: directory.Write})
	f.Policy.Put(directory.Client{Key: testKeys[backupID], Rights: directory.Backup})
	for node, key := range testKeys[:spareID+1] {
		f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: key, Address: fmt.Sprint("node:", 1+node)}})
	}
	first := directory.NewCopy(f, nil, nil).Groups[id].Origin.Epoch(&message.Config{Cluster: wire.Digest{1}, Params: message.Defaults()}, id)
	rows := struct{ machine.Rows }{storage.NewMemRows()} // without Peek, which would see only what is committed
	e := &Env{Control: rows, All: storage.NewMemRows(), Epoch: *first, Time: 1e6, Present: 1e6, Protocol: version, Verifier: auth.Ed25519{}}
	return &harness{State: Load(e, f), t: t, e: e, genesis: f}
}

func founded(t *testing.T, id uint64) *harness { return foundedAt(t, id, protocol.Newest) }

func foundedAt(t *testing.T, id uint64, version int) *harness {
	h := unfounded(t, id, version)
	h.runSlot(func() {})
	return h
}

func (h *harness) expect(ok bool, format string, args ...any) {
	h.t.Helper()
	if !ok {
		h.t.Errorf(format, args...)
	}
}

func (h *harness) runSlot(do func()) {
	h.e.Seq++
	h.Begin(h.e)
	do()
	h.outcome = h.End(h.e, false)
}

func (h *harness) wait(millis int64) { h.e.Time, h.e.Present = h.e.Time+millis, h.e.Present+millis }

func (h *harness) submit(by int, op control.Op) (r control.Result) {
	h.runSlot(func() { codec.MustDecode(h.Execute(h.e, testKeys[by], control.EncodeOp(h.Group, op)), &r) })
	return r
}

// say has some keys make a statement, each in a slot of its own.
func (h *harness) say(st control.Statement, by ...int) {
	for _, id := range by {
		h.submit(id, &control.Witness{Epoch: h.e.Epoch.Config.Epoch, Statements: []control.Statement{st}})
	}
}

// agree has f+1 members make a statement.
func (h *harness) agree(st control.Statement) { h.say(st, 4*int(h.Group), 4*int(h.Group)+1) }

func (h *harness) dir() *directory.Directory { return directory.Edit(h.e.Control, h.e.Time) }

func (h *harness) policyFact(number uint64) control.Statement {
	p := *h.Policy
	p.Number = number
	return control.NewStatement(control.TopicPolicy, 0, number, codec.Encode(&p))
}

// order changes the orders of group 1.
func (h *harness) order(edit func(*directory.Orders)) {
	o := h.Orders
	o.Number++
	edit(&o)
	h.agree(control.NewStatement(control.TopicOrders, 0, o.Number, codec.Encode(&o)))
}

// orderStep has the spare node replace node 7.
func (h *harness) orderStep(urgent bool) {
	next := directory.Seats{Members: h.e.Epoch.Members.Replace(3, h.genesis.Nodes[spareID].Node), Nodes: []int{4, 5, 6, spareID}}
	h.order(func(o *directory.Orders) {
		o.Step = directory.Step{Number: o.Step.Number + 1, Next: next, Urgent: urgent}
	})
}

// nameIn returns the name of a keyspace in some ranges.
func nameIn(r directory.Ranges) []byte {
	for i := 0; ; i++ {
		if name := fmt.Append(nil, "space-", i); r.Has(directory.Position(name)) {
			return name
		}
	}
}

// rowIn returns a key of Env.All in the keyspace of nameIn.
func rowIn(r directory.Ranges, key ...byte) []byte {
	hash := sha256.Sum256(nameIn(r))
	return slices.Concat(hash[:], []byte{1}, key)
}

func (h *harness) put(key []byte, size int) {
	h.runSlot(func() {
		h.e.All.Set(key, make([]byte, size))
		h.Wrote(key, make([]byte, size))
	})
}

func (h *harness) stores(key []byte) bool {
	_, ok := h.e.All.Get(key)
	return ok
}

func (h *harness) serving(r directory.Ranges) bool {
	_, ok := h.Serves(nameIn(r))
	return ok
}

// Group 1 sends the first of these quarters, keeps the second, and receives the third.
var (
	outgoing = directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space / 4 * 3}}
	staying  = halves[1].Without(outgoing)
	incoming = directory.Ranges{{Hi: directory.Space / 4}}
)

func (h *harness) startSending() {
	h.order(func(o *directory.Orders) { o.Move = directory.Move{Number: 1, Source: 1, Ranges: outgoing} })
}

func (h *harness) startReceiving() {
	h.order(func(o *directory.Orders) { o.Move = directory.Move{Number: 1, Target: 1, Ranges: incoming} })
}

func ackFact(page uint64) control.Statement {
	return control.NewStatement(control.TopicAck, 0, control.PageNumber(1, page), nil)
}

func pageFact(page uint64, k chunk) control.Statement {
	number := control.PageNumber(1, page)
	return control.NewStatement(control.TopicPage, number%control.Window, number, append([]byte{pageFinal}, codec.Encode(&k)...))
}

func chunkOf(key []byte) chunk {
	return chunk{rows: []change{{key: key, value: []byte{1}, exists: true}}}
}

func lastChunk(s seal) chunk {
	s.spans = spans{}.cover(incoming)
	return chunk{last: true, seal: s}
}

// inPhase returns group 1 in a phase of a move, with a row of the moving ranges.
func inPhase(t *testing.T, p directory.Phase) (h *harness, moved directory.Ranges) {
	t.Helper()
	h, moved = founded(t, 1), incoming
	h.put(rowIn(staying), 1)
	h.put(rowIn(outgoing), 1)
	if p == directory.Sending || p == directory.Sealed {
		moved = outgoing
		h.startSending()
	} else {
		h.startReceiving()
		h.agree(pageFact(1, chunkOf(rowIn(incoming))))
	}
	switch p {
	case directory.Sealed:
		h.agree(ackFact(1))
	case directory.Arrived:
		h.agree(pageFact(2, lastChunk(seal{policy: 2})))
	case directory.Open:
		h.agree(pageFact(2, lastChunk(seal{})))
	}
	if h.Status.Phase != p {
		t.Fatalf("the group is %s, not %s", h.Status.Phase, p)
	}
	return h, moved
}

// reborn loads the group's rows as those of another cluster or group, as after a recovery.
func (h *harness) reborn(edit func(*message.Config)) *harness {
	cfg, e := *h.e.Epoch.Config, *h.e
	edit(&cfg)
	e.Epoch.Config = &cfg
	return &harness{State: Load(&e, h.genesis), t: h.t, e: &e, genesis: h.genesis}
}

func otherCluster(cfg *message.Config) { cfg.Cluster[0]++ }

package exectest

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// The numbers of the group's keys, for directorytest.Signer.
const (
	member = 1
	client = 2
)

const startTime = 1_000_000_000

// Group is the Executor of a group of one member, which serves every keyspace to one client.
type Group struct {
	*exec.Executor
	State  *exec.State
	T      *testing.T
	Client auth.Signer
	Wall   int64 // the time of the next batch

	// Executed is called between Execute and EndSlot. It may be nil.
	Executed func(*pbft.Ordered, *exec.Outcome)

	// Only a Group from NewTable has these.
	Header shard.Header
	Root   []byte

	numbers map[string]uint64 // of the last request to each keyspace
}

// New returns a Group under the newest protocol.
func New(t *testing.T, m machine.Machine) *Group { return NewAt(t, m, protocol.Newest) }

// NewAt returns a Group that was founded under a protocol version.
func NewAt(t *testing.T, m machine.Machine, version int) *Group {
	x := &Group{T: t, Client: directorytest.Signer(client), Wall: startTime, numbers: map[string]uint64{}}
	rows, err := engine.Open(engine.Options{Store: storage.NewMemRows()})
	if err != nil {
		t.Fatal(err)
	}
	key := directorytest.Signer(member).Public()
	epoch := directory.Epoch{
		Config: &message.Config{Cluster: wire.Digest{1}, Group: 1, Epoch: 1, Members: []auth.PublicKey{key},
			Params: message.Defaults()},
		Members: &placement.Configuration{Epoch: 1, Nodes: []placement.Node{{Key: key}}},
	}
	f := &directory.Founding{Policy: directory.FirstPolicy(version),
		Groups: []directory.FoundingGroup{{ID: 1, Ranges: directory.Ranges{{Hi: directory.Space}}}}}
	f.Policy.Put(directory.Client{Key: x.Client.Public(), Rights: directory.AdminAt(version)})
	o := exec.Options{Machine: m, Verifier: auth.Ed25519{}, Founded: version, Founding: f,
		Sessions: exec.SessionLimits{Expiry: 3_600_000, Window: 64, Records: 256, Cached: 4 << 20}}
	x.State = &exec.State{Rows: rows}
	x.Executor = exec.New(o, x.State, epoch)
	return x
}

// SessionAt returns the ID of a session that was opened at a time.
func SessionAt(opened int64, session byte) (id message.SessionID) {
	binary.BigEndian.PutUint64(id[:], uint64(opened))
	id[8] = session
	return id
}

// Request returns one of a session that is opened now, for the keyspace "space".
func (x *Group) Request(session byte, number uint64, ops ...string) *message.Request {
	return x.Sign(message.Request{Session: SessionAt(x.Wall, session), Number: number}, ops...)
}

// Sign completes a request of the client for the keyspace "space".
func (x *Group) Sign(q message.Request, ops ...string) *message.Request {
	var raw [][]byte
	for _, op := range ops {
		raw = append(raw, []byte(op))
	}
	q.Keyspace = []byte("space")
	return message.NewRequest(x.Epoch().Config, x.Client, q, raw)
}

// Next returns the next request for a keyspace, which acknowledges all earlier ones.
func (x *Group) Next(keyspace []byte, signer int, ops ...[]byte) *message.Request {
	x.numbers[string(keyspace)]++
	number := x.numbers[string(keyspace)]
	q := message.Request{Keyspace: keyspace, Session: SessionAt(startTime, 1), Number: number, Acked: number - 1}
	return message.NewRequest(x.Epoch().Config, directorytest.Signer(signer), q, ops)
}

// Batch executes requests as one batch.
func (x *Group) Batch(requests ...*message.Request) []exec.Reply {
	o := &pbft.Ordered{Seq: message.Seq(x.State.Seq + 1), Time: x.Wall, Requests: requests}
	out := x.Execute(o)
	defer x.EndSlot()
	if x.Executed != nil {
		x.Executed(o, out)
	}
	return slices.Clone(out.Replies)
}

// Ask executes a request and returns the answer to it.
func (x *Group) Ask(q *message.Request) exec.Reply {
	x.T.Helper()
	replies := x.Batch(q)
	if len(replies) != 1 {
		x.T.Fatalf("%d replies", len(replies))
	}
	return replies[0]
}

// Witness has the member state a fact, which then takes effect.
func (x *Group) Witness(topic control.Topic, number uint64, v codec.Value) {
	statements := []control.Statement{control.NewStatement(topic, 0, number, codec.Encode(v))}
	op := control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: statements})
	x.Batch(x.Next(pbft.ClusterKeyspace, member, op))
}

// Until orders the slots that the group asks for, until a condition holds.
func (x *Group) Until(what string, done func() bool) {
	x.T.Helper()
	for slots := 0; !done(); slots++ {
		if slots == 2000 || x.idle() {
			x.T.Fatalf("no progress towards %s after %d slots", what, slots)
		}
		x.Batch()
	}
}

// Finish orders slots until nothing is due.
func (x *Group) Finish() {
	x.T.Helper()
	x.Until("the end", x.idle)
}

func (x *Group) idle() bool {
	due := x.Due(0)
	return due == 0 || due > x.Wall
}

// Lose deletes the rows of an offline state that have one of some prefixes after scope, and returns them as lost.
func Lose(t *testing.T, x *exec.Executor, scope []byte, prefixes ...string) (d loss.Damage) {
	t.Helper()
	all := x.Edit().Env().All // its keys lack the first byte
	for _, prefix := range prefixes {
		lo := slices.Concat(scope[1:], []byte(prefix))
		all.Scan(lo, nil, func(key, value []byte) bool {
			if !bytes.HasPrefix(key, lo) {
				return false
			}
			row := loss.Row{Key: slices.Concat(scope[:1], key), Digest: sha256.Sum256(value), Length: len(value)}
			d.Rows = append(d.Rows, row)
			return true
		})
	}
	if len(d.Rows) == 0 {
		t.Fatalf("no row begins with %q", prefixes)
	}
	for _, r := range d.Rows {
		all.Delete(r.Key[1:])
	}
	return d
}

package exec

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

func TestMain(m *testing.M) {
	testenv.ReduceGC()
	m.Run()
}

var testSessions = SessionLimits{Expiry: 3_600_000, Window: 64, Records: 256, Cached: 4 << 20}

// counter is a machine whose operations append to one row.
type counter struct{}

func (counter) Execute(rows machine.Rows, call machine.Call) []byte {
	old, _ := rows.Get([]byte("row"))
	value := slices.Concat(old, call.Op)
	rows.Set([]byte("row"), value)
	return value
}

// solo is the Executor of a group that serves every keyspace to one client, under the newest protocol.
type solo struct {
	*Executor
	t      *testing.T
	client auth.Signer
	wall   int64

	operations int           // that the machine has answered in committed slots
	onReport   func(*Report) // may be nil
}

func newSolo(t *testing.T, m machine.Machine) *solo { return newSoloAt(t, m, protocol.Newest) }

func newSoloAt(t *testing.T, m machine.Machine, version int) *solo {
	member, client := directorytest.Signer(1).Public(), directorytest.Signer(2)
	epoch := directory.Epoch{
		Config:  &message.Config{Cluster: wire.Digest{1}, Group: 1, Epoch: 1, Members: []auth.PublicKey{member}, Params: message.Defaults()},
		Members: &placement.Configuration{Epoch: 1, Nodes: []placement.Node{{Key: member}}},
	}
	f := &directory.Founding{Policy: directory.FirstPolicy(version),
		Groups: []directory.FoundingGroup{{ID: 1, Ranges: directory.Ranges{{Hi: directory.Space}}}}}
	f.Policy.Put(directory.Client{Key: client.Public(), Rights: directory.AdminAt(version)})
	o := Options{Machine: m, Verifier: auth.Ed25519{}, Sessions: testSessions, Founded: version, Founding: f}
	return &solo{Executor: New(o, &State{Rows: newEngine(t)}, epoch), t: t, client: client, wall: 1_000_000_000}
}

func newEngine(t *testing.T) *engine.Engine {
	e, err := engine.Open(engine.Options{Store: storage.NewMemRows()})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// request returns one of a session that is opened now.
func (l *solo) request(session byte, number uint64, ops ...string) *message.Request {
	return l.sign(message.Request{Session: sessionAt(l.wall, session), Number: number}, ops...)
}

func sessionAt(opened int64, session byte) (id message.SessionID) {
	binary.BigEndian.PutUint64(id[:], uint64(opened))
	id[8] = session
	return id
}

func (l *solo) sign(q message.Request, ops ...string) *message.Request {
	var raw [][]byte
	for _, op := range ops {
		raw = append(raw, []byte(op))
	}
	q.Keyspace = []byte("space")
	return message.NewRequest(l.epoch.Config, l.client, q, raw)
}

// batch executes requests as one batch, as a hostile primary orders them.
func (l *solo) batch(requests ...*message.Request) []Reply {
	out := l.Execute(&pbft.Ordered{Seq: message.Seq(l.state.Seq + 1), Time: l.wall, Requests: requests})
	defer l.EndSlot()
	for _, u := range out.Report.Uses {
		l.operations += u.Operations
	}
	if l.onReport != nil {
		l.onReport(&out.Report)
	}
	return slices.Clone(out.Replies)
}

// ask executes a request and returns the answer to it.
func (l *solo) ask(q *message.Request) Reply {
	l.t.Helper()
	replies := l.batch(q)
	if len(replies) != 1 {
		l.t.Fatalf("%d replies", len(replies))
	}
	return replies[0]
}

func (l *solo) done(q *message.Request, want string) {
	l.t.Helper()
	p := l.ask(q)
	results, err := message.DecodeResults(p.Result, 1)
	if err != nil || p.Status != message.Done || string(results[0]) != want {
		l.t.Fatalf("got %v %q, want %q", p.Status, results, want)
	}
}

func (l *solo) version(keyspace []byte) uint64 {
	return l.Machine.(machine.Reader).Version(new(l.Rows(keyspace)))
}

// Due is that of a replica which never pauses.
func (l *solo) Due() int64 { return l.Executor.Due(0) }

// NextSlot is also that of a replica which never pauses.
func (l *solo) NextSlot() int64 { return l.Executor.NextSlot(0) }

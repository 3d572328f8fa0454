package client

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// The tests of interruptions derive hundreds of keys. Package compat pins the real cost.
func init() { argonMemory = 64 }

// model is the store without replicas, with package host's rules for quotas and full disks.
// It can cut a client off after any number of writes.
type model struct {
	t        *testing.T
	protocol int
	before   func(keyspace string, op kv.Op) // if not nil, precedes each write; it may use another client

	mu        sync.Mutex
	calls     int                   // with an operation
	arrive    func(keyspace string) // if not nil, precedes each such call, with mu held
	answered  func(bytes int)       // if not nil, follows each read, with mu held
	watches   map[string][]*conn.Call
	keyspaces map[string]*modelRows
	elapsed   int64 // milliseconds of agreed time
	quota     int   // bytes of a keyspace; 0: none
	capacity  int   // bytes of all keyspaces at which the disk is full; 0: never
}

type modelRows struct {
	machine.Rows
	protocol  int
	tombstone int // bytes that do not count
	dropped   bool
}

func (r *modelRows) DeleteKeyspace() { r.dropped = true }
func (r *modelRows) Protocol() int   { return r.protocol }

func (r *modelRows) bytes() (size int) {
	r.Scan(nil, nil, func(key, value []byte) bool {
		size += len(key) + len(value)
		return true
	})
	return size - r.tombstone
}

func newModel(t *testing.T, version int) *model {
	return &model{t: t, protocol: version, keyspaces: map[string]*modelRows{}, watches: map[string][]*conn.Call{}}
}

// modelCluster is the cluster of every stand-in.
var modelCluster = testGenesis(1).ID()

// unlimited is a number of writes that no test reaches.
const unlimited = 1 << 30

// client returns one with the numbered key. Its last write has an unknown outcome, and
// nothing is answered afterwards.
func (m *model) client(key, writes int) *Client {
	public := auth.NewSigner(testKey(key)).Public()
	return standIn(m.t, key, func(keyspace []byte, k *conn.Call) conn.Outcome {
		if k.Op == nil {
			return m.watch(string(keyspace), k)
		}
		if writes > 0 {
			answer := m.execute(public, keyspace, k)
			if !k.Read {
				writes--
			}
			if writes > 0 {
				return answer
			}
		}
		return conn.Outcome{Err: unknown("cut off")}
	})
}

func unknown(cause string) *Error {
	return &Error{Outcome: OutcomeUnknown, Cause: cause, Next: conn.UnknownAdvice}
}

func (m *model) execute(key auth.PublicKey, keyspace []byte, k *conn.Call) conn.Outcome {
	if !k.Read && m.before != nil {
		op, _ := kv.DecodeOp(k.Op)
		m.before(string(keyspace), op)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.wake(string(keyspace))
	if m.calls++; m.arrive != nil {
		m.arrive(string(keyspace))
	}
	store, rows := kv.Machine{}, m.rows(string(keyspace))
	call := machine.Call{Keyspace: keyspace, Principal: key, Protocol: m.protocol, Op: k.Op, Time: 1 + m.elapsed, Cluster: modelCluster}
	if k.Read {
		result, version, _ := store.Read(rows, call)
		if m.answered != nil {
			m.answered(len(result))
		}
		return conn.Outcome{Result: result, Version: version, Read: true}
	}
	switch full := m.capacity > 0 && m.bytes("") >= m.capacity; {
	case full && rows.bytes()+rows.tombstone == 0 && !store.Drops(k.Op):
		return conn.Outcome{Err: unknown(control.DisksFull)}
	case full && store.Grows(k.Op):
		return conn.Outcome{Err: &Error{Outcome: OutcomeNotDone, Err: ErrNoSpace}}
	case m.quota > 0 && rows.bytes() >= m.quota && store.Grows(k.Op):
		return conn.Outcome{Err: &Error{Outcome: OutcomeNotDone, Err: ErrQuota}}
	}
	result := store.Execute(rows, call)
	if rows.dropped {
		key, value := store.Tombstone(rows)
		if *rows = (modelRows{Rows: storage.NewMemRows(), tombstone: len(key) + len(value)}); key != nil {
			rows.Set(key, value)
		}
	}
	return conn.Outcome{Result: result}
}

func (m *model) rows(keyspace string) *modelRows {
	rows := m.keyspaces[keyspace]
	if rows == nil {
		rows = &modelRows{Rows: storage.NewMemRows()}
		m.keyspaces[keyspace] = rows
	}
	rows.protocol = m.protocol
	return rows
}

// watch answers a call without an operation, which may wait for a keyspace's next revision.
func (m *model) watch(keyspace string, k *conn.Call) conn.Outcome {
	m.mu.Lock()
	defer m.mu.Unlock()
	if k.Watches() {
		m.watches[keyspace] = append(m.watches[keyspace], k)
		m.wake(keyspace)
	}
	return conn.Outcome{}
}

func (m *model) wake(keyspace string) {
	m.watches[keyspace] = slices.DeleteFunc(m.watches[keyspace], func(k *conn.Call) bool {
		version := kv.Machine{}.Version(m.rows(keyspace))
		if version > k.After() {
			k.Finish(conn.Outcome{Version: version})
		}
		return version > k.After()
	})
}

// bytes returns the size of the keyspaces with a prefix.
func (m *model) bytes(prefix string) (size int) {
	for _, name := range m.stored(prefix) {
		size += m.keyspaces[name].bytes()
	}
	return size
}

// stored returns what `tagma keyspace ls` would list with a prefix.
func (m *model) stored(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.keyspaces)), func(name string) bool {
		return !strings.HasPrefix(name, prefix) || m.keyspaces[name].bytes() == 0
	})
}

func (m *model) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

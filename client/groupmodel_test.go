package client_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// groupModel is three groups with skewed clocks, without consensus. They run the real machine and the real
// ledgers, whose notices take random times. Between the client's calls, tellers transfer money across
// the shards of a table, and the shards split, move and compact. Times are in milliseconds.
//
// A seed fixes everything but the table's ID, and the order of the calls that the client makes at once.
type groupModel struct {
	mu     sync.Mutex
	t      *testing.T
	dice   *rand.Rand
	counts map[string]int

	ahead  int64 // of the bubble's clock, which stands still during a call
	now    int64
	agenda []modelEvent // by time
	groups [3]modelGroup
	spaces map[string]*modelSpace

	leaves   []*modelSpace // of the table
	opened   int64         // the first second at which all accounts exist
	closed   bool
	maxDelay int64 // of a part or a notice
	nonce    uint64
}

type modelEvent struct {
	at int64
	do func()
}

type modelGroup struct{ skew, agreed, present int64 }

// modelSpace is a keyspace, with what package exec gives the machine.
type modelSpace struct {
	*storage.MemRows
	name     string
	group    *modelGroup
	floor    int64 // of Call.Time, after a move
	sessions *storage.MemRows
	ledger   *twophase.Ledger
	draining bool // a split waits for its locks
}

func (k *modelSpace) time() int64                   { return max(k.group.agreed, k.floor) }
func (k *modelSpace) Clocks() (int64, int64, int64) { return k.time(), k.group.present, 1 }
func (k *modelSpace) Ledger(bool) *twophase.Ledger  { return k.ledger }
func (*modelSpace) Protocol() int                   { return protocol.Newest }

func (k *modelSpace) call(op []byte) machine.Call {
	return machine.Call{Keyspace: []byte(k.name), Protocol: protocol.Newest, Principal: client.StandInKey, Op: op, Time: k.time()}
}

func newGroupModel(t *testing.T, seed uint64, counts map[string]int) *groupModel {
	m := &groupModel{t: t, dice: rand.New(rand.NewPCG(seed, 0)), counts: counts, spaces: map[string]*modelSpace{}, now: time.Now().UnixMilli()}
	m.maxDelay = []int64{50, 400, 1500}[m.dice.IntN(3)]
	most := []int64{1, 700, 3000}[m.dice.IntN(3)]
	for i := range m.groups {
		m.groups[i].skew = m.dice.Int64N(most) - most/2
	}
	return m
}

func (m *groupModel) space(name string) *modelSpace {
	if m.spaces[name] == nil {
		hash := sha256.Sum256([]byte(name[max(len(name)-1, 0):]))
		m.spaces[name] = &modelSpace{MemRows: storage.NewMemRows(), sessions: storage.NewMemRows(), name: name, group: &m.groups[hash[0]%3]}
	}
	return m.spaces[name]
}

func (m *groupModel) after(delay int64, do func()) {
	e := modelEvent{m.now + delay, do}
	at, _ := slices.BinarySearchFunc(m.agenda, e.at+1, func(e modelEvent, at int64) int { return cmp.Compare(e.at, at) })
	m.agenda = slices.Insert(m.agenda, at, e)
}

// advance runs what is due by the end of a pause. The client's own pauses count too.
func (m *groupModel) advance(pause int64) {
	m.ahead += pause
	end := time.Now().UnixMilli() + m.ahead
	for len(m.agenda) > 0 && m.agenda[0].at <= end {
		e := m.agenda[0]
		m.now, m.agenda = e.at, m.agenda[1:]
		e.do()
	}
	m.now = end
}

func (m *groupModel) pass(pause int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(pause)
}

func (m *groupModel) clock() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now
}

// openLedger is for one slot, or for one read.
func (m *groupModel) openLedger(k *modelSpace, ordered bool) {
	e := twophase.Env{Rows: k.sessions, Keyspace: k.name, Time: k.time(), Present: k.group.present,
		Held: k.draining, Fair: true, LightReads: true, Dated: true}
	if ordered {
		e.Counts, e.Send = &twophase.Counts{}, m.send
		e.Apply = func(writes []byte, second int64) {
			if second < k.time()/1000 {
				m.counts["late parts"]++
			} else if second > k.time()/1000 {
				m.counts["parts ahead of agreed time"]++
			}
			kv.Machine{}.CommitPart(k, k.call(writes), second)
		}
	}
	k.ledger = twophase.Open(e)
}

// slot runs something in a keyspace's order. Its primary may date it early.
func (m *groupModel) slot(k *modelSpace, do func()) {
	g := k.group
	g.present = m.now + g.skew - m.dice.Int64N(300)
	g.agreed = max(g.agreed, g.present)
	m.openLedger(k, true)
	do()
	k.ledger.Save()
}

// send repeats a vote until it counts, because it may precede the coordinator's part.
func (m *groupModel) send(n twophase.Notice) {
	m.after(m.dice.Int64N(m.maxDelay), func() {
		k := m.space(n.To)
		var counted bool
		m.slot(k, func() { counted = k.ledger.Deliver(n) })
		isVote := n.Kind.Plain() == twophase.VoteThen || n.Kind.Plain() == twophase.VoteElse
		if isVote && !counted && m.now < n.Deadline {
			m.after(100, func() { m.send(n) })
		}
	})
}

// order returns nil if the operation has to wait.
func (m *groupModel) order(k *modelSpace, op []byte) (result []byte) {
	m.slot(k, func() {
		if result = (kv.Machine{}).Execute(k, k.call(op)); k.ledger.Waited() {
			result = nil
		}
	})
	return result
}

// answer serves the client.
func (m *groupModel) answer(keyspace string, op []byte, read bool) (result []byte, version uint64, unordered bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(m.dice.Int64N(20))
	k := m.space(keyspace)
	if read {
		m.openLedger(k, false)
		result, version, _ = kv.Machine{}.Read(k, k.call(op))
		if !k.ledger.Waited() {
			return result, version, true
		}
		if decoded, _ := kv.DecodeOp(op); isHistory(decoded) {
			m.counts["waits for votes"]++
		}
	}
	for result = m.order(k, op); result == nil; result = m.order(k, op) {
		m.advance(50)
	}
	return result, 0, false
}

func isHistory(op kv.Op) bool {
	if in, ok := op.(kv.InShard); ok {
		op = in.Op
	}
	_, ok := op.(kv.GetHistory)
	return ok
}

// open starts the tellers and the changes of the cluster, once every group's clock is past the accounts' creation.
func (m *groupModel) open(shards []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range shards {
		m.leaves = append(m.leaves, m.space(name))
	}
	for _, g := range m.groups {
		m.opened = max(m.opened, g.agreed/1000+1)
	}
	m.advance(1000)
	m.every(20+m.dice.Int64N(300), m.transfer)
	m.every(8000, m.drain)
	m.every(5000, m.move)
	m.every(20_000, m.compact)
}

// every repeats something at random intervals up to a bound, until close.
func (m *groupModel) every(most int64, do func()) {
	m.after(m.dice.Int64N(most), func() {
		if !m.closed {
			do()
			m.every(most, do)
		}
	})
}

// close ends all transfers.
func (m *groupModel) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.closed = true; len(m.agenda) > 0; {
		m.advance(100)
	}
}

// locate returns an account's present pair, whatever locks it has.
func (m *groupModel) locate(key []byte) (*modelSpace, kv.KV) {
	for _, k := range m.leaves {
		raw, _, _ := kv.Machine{}.Read(k.MemRows, k.call(kv.Range{Interval: kv.Key(key)}.Encode()))
		result, _ := kv.DecodeResult(raw)
		if reply, _ := result.Reply.(kv.RangeReply); len(reply.KVs) > 0 {
			return k, reply.KVs[0]
		}
	}
	m.t.Errorf("no shard has %s", key)
	return m.leaves[0], kv.KV{}
}

func (m *groupModel) balances() (pairs []kv.KV) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range trialAccounts {
		_, pair := m.locate(trialKey(i))
		pairs = append(pairs, pair)
	}
	return pairs
}

// transfer moves money between two accounts, and may compare a third.
func (m *groupModel) transfer() {
	m.nonce++
	amount, parts := 1+m.dice.IntN(9), map[*modelSpace]kv.Txn{}
	var order []*modelSpace
	for i, account := range m.dice.Perm(trialAccounts)[:2+m.dice.IntN(2)] {
		k, pair := m.locate(trialKey(account))
		part, known := parts[k]
		if !known {
			order = append(order, k)
		}
		part.Compares = append(part.Compares, kv.ModIs(pair.Key, pair.Mod))
		if i < 2 {
			part.Then = append(part.Then, kv.Put{Key: pair.Key, Value: fmt.Append(nil, trialBalance(pair.Value)+amount*(1-2*i), m.nonce)})
		}
		parts[k] = part
	}
	if len(order) == 1 {
		m.order(order[0], parts[order[0]].Encode())
		return
	}
	m.dice.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	manifest := twophase.Manifest{Client: client.StandInKey, Nonce: [2]uint64{m.nonce}, Deadline: m.now + twophase.Window/2}
	for _, k := range order {
		manifest.Parts = append(manifest.Parts, twophase.Member{Keyspace: k.name, Digest: sha256.Sum256(parts[k].Encode())})
	}
	m.prepare(manifest.Encode(), order, 0, parts)
}

// prepare sends the parts in turn, and cancels after a refusal.
func (m *groupModel) prepare(manifest []byte, order []*modelSpace, i int, parts map[*modelSpace]kv.Txn) {
	result, _ := kv.DecodeResult(m.order(order[i], kv.Prepare{Manifest: manifest, Part: parts[order[i]]}.Encode()))
	switch _, accepted := result.Reply.(kv.PrepareReply); {
	case !accepted:
		m.order(order[0], kv.Cancel{Manifest: manifest}.Encode())
	case i+1 < len(order):
		m.after(m.dice.Int64N(m.maxDelay/4), func() { m.prepare(manifest, order, i+1, parts) })
	}
}

func (m *groupModel) anyLeaf() *modelSpace { return m.leaves[m.dice.IntN(len(m.leaves))] }

func (m *groupModel) move() {
	k := m.anyLeaf()
	k.floor, k.group = k.time(), &m.groups[m.dice.IntN(len(m.groups))]
	m.counts["moves"]++
}

func (m *groupModel) compact() {
	k := m.anyLeaf()
	m.order(k, kv.Compact{Revision: int64(kv.Machine{}.Version(k)) - m.dice.Int64N(8)}.Encode())
	m.counts["compactions"]++
}

func (m *groupModel) drain() {
	if k := m.anyLeaf(); !k.draining {
		k.draining = true
		m.split(k)
	}
}

// split switches a draining shard once it has no locks.
func (m *groupModel) split(k *modelSpace) {
	if m.openLedger(k, false); k.ledger.Locked() {
		m.after(50, func() { m.split(k) })
		return
	}
	s, _ := kv.Machine{}.Shard(k)
	names := [][]byte{nil, s.Name(1, 0), s.Name(2, 0)}
	children := []*modelSpace{m.space(string(names[1])), m.space(string(names[2]))}
	for i, child := range children {
		child.group, child.floor = k.group, k.floor
		k.Scan(nil, nil, func(key, value []byte) bool {
			to := s.Assign(key, value)
			isOwn := to.To == machine.OneLeaf && to.Path>>63 == uint64(i)
			if isOwn || to.To >= machine.AllLeaves {
				child.Set(slices.Clone(key), slices.Clone(value))
			}
			return true
		})
	}
	s.Switch([]machine.Rows{k, children[0], children[1]}, names)
	m.leaves = append(slices.DeleteFunc(m.leaves, func(leaf *modelSpace) bool { return leaf == k }), children...)
	m.counts["splits"]++
}

package client

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// besieged has real ledgers, in which a hostile reader keeps places and locks for the key "k".
// The parts of others commit at once.
type besieged struct {
	sync.Mutex
	ledgers map[string]*twophase.Ledger
}

// open begins a slot.
func (b *besieged) open(keyspace string) *twophase.Ledger {
	env := twophase.Env{Rows: storage.NewMemRows(), Keyspace: keyspace, Fair: true, Counts: &twophase.Counts{}, Send: func(twophase.Notice) {}}
	if last := b.ledgers[keyspace]; last != nil {
		last.Save()
		env = last.Env
	}
	env.Time, env.Present = time.Now().UnixMilli(), time.Now().UnixMilli()
	b.ledgers[keyspace] = twophase.Open(env)
	return b.ledgers[keyspace]
}

func besiegedPart(ticket uint64, write bool) twophase.Part {
	return twophase.Part{Keys: []twophase.Key{{Name: []byte("k"), Write: write, ReadOnly: !write}},
		Caller: twophase.Caller{Owner: twophase.OwnerOf([32]byte{}, fmt.Sprint(write)), Ticket: ticket}}
}

func (b *besieged) answer(keyspace string, op kv.Op) (kv.Reply, error) {
	l := b.open(keyspace)
	switch op := op.(type) {
	case kv.Queue:
		var reply kv.QueueReply
		if p := besiegedPart(op.Ticket, len(op.Writes) > 0); op.Bar {
			l.Bar(p.Keys)
		} else if len(op.Reads)+len(op.Writes) > 0 {
			reply.Turn, reply.Ahead = l.Queue(p.Caller, p.Keys)
		} else {
			l.Leave(p.Caller)
			l.Leave(besiegedPart(op.Ticket, true).Caller)
		}
		return reply, nil
	case kv.Prepare:
		m, _ := twophase.DecodeManifest(op.Manifest)
		p := besiegedPart(op.Ticket, !kv.ReadOnly(op.Part))
		if l.Refuses(m, m.Client, sha256.Sum256(op.Part.Encode()), p.Keys) != twophase.Accepted || l.OutOfTurn(p.Caller, p.Keys) {
			return nil, kv.CodeConflict
		}
		l.Leave(p.Caller)
	}
	return accept(keyspace, op)
}

// harass takes a place, locks with an old one, and cancels an earlier part before it can be urged.
func (b *besieged) harass(keyspace string, step uint64, locks map[uint64]*twophase.Manifest) {
	b.Lock()
	defer b.Unlock()
	l, p := b.open(keyspace), besiegedPart(step, false)
	p.Caller.Owner = 1
	l.Queue(twophase.Caller{Owner: 1, Ticket: step + 8}, p.Keys)
	m := &twophase.Manifest{Deadline: l.Time + 1000, Parts: []twophase.Member{{Keyspace: keyspace}, {Keyspace: "elsewhere"}}}
	if l.Refuses(m, m.Client, m.Parts[0].Digest, p.Keys) == twophase.Accepted && !l.OutOfTurn(p.Caller, p.Keys) {
		l.Prepare(m, p, true)
		locks[step+2] = m
	}
	l.Leave(p.Caller)
	if m := locks[step]; m != nil {
		l.Cancel(m, m.Client)
	}
}

func TestHostileReaderStarvesNeitherWideWritersNorReaders(t *testing.T) {
	testenv.Slow(t)
	for _, x := range []struct{ keyspaces, writers int }{{2, 12}, {16, 1}, {8, 8}} {
		scripted(t, func(s *script) {
			b, end := &besieged{ledgers: map[string]*twophase.Ledger{}}, time.Now().Add(10*time.Second)
			s.queues, s.answer = true, b.answer
			var running sync.WaitGroup
			for i := range x.keyspaces {
				running.Go(func() {
					for step, locks := uint64(1), map[uint64]*twophase.Manifest{}; time.Since(end) < 5*time.Second; step++ {
						b.harass(fmt.Sprint("s", i), step, locks)
						<-time.After(200 * time.Millisecond)
					}
				})
			}
			for caller := range x.writers + 1 {
				c := standIn(s.t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
					b.Lock()
					defer b.Unlock()
					return s.call(keyspace, k)
				})
				op := putsOf("k")
				parts := []Part{c.Keyspace(fmt.Sprint("own", caller)).Part(op)}
				if caller == 0 {
					op = kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("k"))}}
				}
				for i := range x.keyspaces {
					parts = append(parts, c.Keyspace(fmt.Sprint("s", i)).As("ann").Part(op))
				}
				running.Go(func() {
					for time.Now().Before(end) {
						began := <-time.After(370 * time.Millisecond)
						if _, err := c.Transact(s.t.Context(), parts...); err != nil || time.Since(began) > 3500*time.Millisecond {
							t.Errorf("%+v: caller %d takes %v: %v", x, caller, time.Since(began), err)
							return
						}
					}
				})
			}
			running.Wait()
		})
	}
}

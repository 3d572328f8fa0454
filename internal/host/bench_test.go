package host

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// putSlots is a replica over Pebble that executes slots of puts.
type putSlots struct {
	*lone
	sessions, puts int // of a slot, and of each of its requests
	seq            message.Seq
	queue          []func()
}

func newPutSlots(b *testing.B, version, sessions, puts int) *putSlots {
	rows, err := storage.OpenPebble(storage.Disk(), b.TempDir(), storage.PebbleOptions{MemTableBytes: 16 << 20, CacheBytes: 16 << 20})
	if err != nil {
		b.Fatal(err)
	}
	l := &putSlots{lone: newLoneAt(b, version), sessions: sessions, puts: puts}
	l.store, l.machine, l.beside = rows, kv.Machine{}, func(run func()) { l.queue = append(l.queue, run) }
	l.open(true)
	b.Cleanup(func() {
		l.host.Close()
		if err := rows.Close(); err != nil {
			b.Error(err)
		}
	})
	for range 300 {
		l.slot(0)
	}
	return l
}

// slot executes the next one, so many milliseconds after the first, and returns how long that took.
func (l *putSlots) slot(millis int64) time.Duration {
	l.seq++
	seq, key := l.seq, make([]byte, 16)
	o := &pbft.Ordered{Seq: seq, Time: l.wall + millis, Interval: seq%l.cfg.Params.Interval == 0}
	for session := range l.sessions {
		var ops [][]byte
		for op := range l.puts {
			binary.BigEndian.PutUint64(key, uint64(int(seq)*1000+session*17+op)%100_000*0x9e3779b97f4a7c15)
			ops = append(ops, kv.Put{Key: key, Value: make([]byte, 128)}.Encode())
		}
		q := message.Request{Keyspace: []byte("space"), Number: uint64(seq), Acked: uint64(seq) - 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
		q.Session[8] = byte(session)
		o.Requests = append(o.Requests, message.NewRequest(l.cfg, l.client, q, ops))
	}
	began := time.Now()
	l.host.execute(o)
	spent := time.Since(began)
	for ; len(l.queue) > 0; l.queue = l.queue[1:] {
		l.queue[0]()
		l.host.state.jobs.finish()
	}
	l.host.inputs = nil // the core knows nothing of all this
	if o.Interval {
		l.host.state.checkpoints.stable = seq
		l.host.state.checkpoints.retire(l.host.now)
		l.host.state.Rows.SaveUpTo(uint64(seq))
	}
	return spent
}

// BenchmarkExecute is what one put costs a replica beside the protocol: a slot
// holds a request of each of 16 sessions, with that many puts each, over Pebble.
func BenchmarkExecute(b *testing.B) {
	for name, puts := range map[string]int{"1": 1, "16": 16} {
		b.Run(name, func(b *testing.B) {
			l := newPutSlots(b, protocol.Newest, 16, puts)
			n, spent := 0, time.Duration(0)
			for ; n < b.N; n += 16 * puts {
				spent += l.slot(0)
			}
			b.ReportMetric(float64(spent.Nanoseconds())/float64(n), "ns/put")
		})
	}
}

// BenchmarkTimestamps compares the execution of a put with that under protocol 7, which records no
// timestamps. Two replicas take turns, and the medians of their slots count, so that other load cancels out.
func BenchmarkTimestamps(b *testing.B) {
	for _, c := range []struct {
		name                   string
		sessions, puts, millis int // between two slots
	}{{"bulk", 16, 16, 5}, {"busy", 16, 1, 2}, {"sequential", 1, 1, 2}, {"once a second", 1, 1, 1000}} {
		b.Run(c.name, func(b *testing.B) {
			replicas := [2]*putSlots{newPutSlots(b, protocol.V7, c.sessions, c.puts), newPutSlots(b, protocol.V8, c.sessions, c.puts)}
			var spent [2][]time.Duration
			for i := 0; b.Loop(); i++ {
				for _, r := range []int{i % 2, 1 - i%2} {
					spent[r] = append(spent[r], replicas[r].slot(int64(i*c.millis)))
				}
			}
			perPut := func(r int) float64 {
				slices.Sort(spent[r])
				return float64(spent[r][len(spent[r])/2]) / float64(c.sessions*c.puts)
			}
			b.ReportMetric(perPut(1)-perPut(0), "added-ns/put")
			b.ReportMetric(perPut(1)/perPut(0), "ratio")
		})
	}
}

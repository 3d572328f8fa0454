package host

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

// BenchmarkExecute is what one put costs a replica beside the protocol: a slot
// holds a request of each of 16 sessions, with that many puts each, over Pebble.
func BenchmarkExecute(b *testing.B) {
	for name, puts := range map[string]int{"1": 1, "16": 16} {
		b.Run(name, func(b *testing.B) {
			rows, err := storage.OpenPebble(storage.Disk(), b.TempDir(), storage.PebbleOptions{MemTableBytes: 16 << 20, CacheBytes: 16 << 20})
			if err != nil {
				b.Fatal(err)
			}
			l, queue := newLone(b), []func(){}
			l.store, l.machine, l.beside = rows, kv.Machine{}, func(run func()) { queue = append(queue, run) }
			l.open(true)
			seq, key, spent := pbft.Seq(0), make([]byte, 16), time.Duration(0)
			slot := func() {
				seq++
				o := &pbft.Ordered{Seq: seq, Time: l.wall, Interval: seq%l.cfg.Params.Interval == 0}
				for session := range 16 {
					var ops [][]byte
					for op := range puts {
						binary.BigEndian.PutUint64(key, uint64(int(seq)*1000+session*17+op)%100_000*0x9e3779b97f4a7c15)
						ops = append(ops, kv.Put{Key: key, Value: make([]byte, 128)}.Encode())
					}
					q := pbft.Request{Keyspace: []byte("space"), Number: uint64(seq), Acked: uint64(seq) - 1}
					binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
					q.Session[8] = byte(session)
					o.Requests = append(o.Requests, pbft.NewRequest(l.cfg, l.client, q, ops))
				}
				began := time.Now()
				l.host.execute(o)
				spent += time.Since(began)
				for ; len(queue) > 0; queue = queue[1:] {
					queue[0]()
					l.host.state.jobs.finish()
				}
				l.host.inputs = nil // the core knows nothing of all this
				if o.Interval {
					l.host.state.checkpoints.stable = seq
					l.host.state.checkpoints.retire(l.host.now)
					l.host.state.Rows.SaveUpTo(uint64(seq))
				}
			}
			for range 300 {
				slot()
			}
			spent = 0
			n := 0
			for ; n < b.N; n += 16 * puts {
				slot()
			}
			b.ReportMetric(float64(spent.Nanoseconds())/float64(n), "ns/put")
			l.host.Close()
			if err := rows.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}

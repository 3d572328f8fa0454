package storage

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A read from the page cache takes a few microseconds, and one from a flash disk more than slowRead.
	slowRead = 60 * time.Microsecond
	// Reads count as slow for slowPeriod after slowReads of a sample of sampleReads were. Fewer can be
	// preemptions, and would cost less time than reading everything twice.
	sampleReads, slowReads = 256, 16
	slowPeriod             = time.Second

	// diskQueue is how many reads a caller has in flight. Cloud volumes and SATA disks reach their full rate with it.
	diskQueue = 32
)

// readMeter tells whether the reads of a pool's files wait for the disk. Races only blur a sample.
type readMeter struct {
	reads, slow atomic.Int64 // in this sample
	slowAt      atomic.Pointer[time.Time]
}

func (m *readMeter) observe(began time.Time) {
	if time.Since(began) >= slowRead && m.slow.Add(1) >= slowReads {
		m.slowAt.Store(new(time.Now()))
	}
	if m.reads.Add(1)%sampleReads == 0 {
		m.slow.Store(0)
	}
}

// ReadsAreSlow implements rowstore.ReadAheader.
func (b backend) ReadsAreSlow() bool {
	at := b.pool.meter.slowAt.Load()
	return at != nil && time.Since(*at).Abs() < slowPeriod
}

// ReadAhead implements rowstore.ReadAheader.
func (backend) ReadAhead(count int, read func(i int)) {
	var next atomic.Int64
	var readers sync.WaitGroup
	for range min(count, diskQueue) {
		readers.Go(func() {
			for i := int(next.Add(1)); i <= count; i = int(next.Add(1)) {
				read(i - 1)
			}
		})
	}
	readers.Wait()
}

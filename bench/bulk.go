package main

import (
	"context"
	"fmt"
	"time"
)

// Bulk writes are transactions, so that storage and not the network dominates.
const txnSize, bulkCallers = 100, 8

// bulkWriter writes to a single node and reports each step.
type bulkWriter struct {
	*system
	written int
	last    usage // at the end of the last step, so that background work between steps counts
}

var bulkColumns = []string{"Writes", "System", "Writes/s", "CPU µs/write", "Memory MiB", "Disk MiB"}

// startSingleNodes returns etcd, Tagma and the baselines, in this order.
func (l *lab) startSingleNodes(ctx context.Context, o options) ([]*bulkWriter, error) {
	etcd, err := l.startEtcd(ctx, 1)
	if err != nil {
		return nil, err
	}
	tagmas, err := l.startTagmas(ctx, o, 1)
	writers := []*bulkWriter{{system: etcd}}
	for _, s := range tagmas {
		writers = append(writers, &bulkWriter{system: s})
	}
	return writers, err
}

// step does the next count writes.
func (w *bulkWriter) step(ctx context.Context, count int, nth func(int) pair, r *report) error {
	start, end := time.Now(), w.written+count
	if err := parallel(bulkCallers, func(caller int) (err error) {
		for first := w.written + caller*txnSize; first < end && err == nil; first += bulkCallers * txnSize {
			var pairs []pair
			for i := first; i < min(first+txnSize, end); i++ {
				pairs = append(pairs, nth(i))
			}
			err = w.bulk.putAll(ctx, pairs)
		}
		return err
	}); err != nil {
		return fmt.Errorf("%s: %w", w.name, err)
	}
	rate := float64(count) / time.Since(start).Seconds()
	now, err := w.usage()
	cost := 1e6 * (now.cpuSeconds - w.last.cpuSeconds) / float64(count)
	w.written, w.last = end, now
	r.row([]string{fmt.Sprint(end), w.name}, rate, cost, now.residentMiB, now.diskMiB)
	return err
}

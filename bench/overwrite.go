package main

import "context"

// overwrite rewrites the hot keys and compacts the history after every step. Disk
// and memory must level off.
func overwrite(ctx context.Context, o options, l *lab) (*report, error) {
	writers, err := l.startSingleNodes(ctx, o)
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "million overwrites", yLabel: "MiB"}
	r.table(bulkColumns...)
	for range o.rounds {
		for _, w := range writers {
			if err := w.step(ctx, o.step, func(i int) pair { return pairOf(i%hotKeys, uint64(i)) }, r); err != nil {
				return nil, err
			}
			r.point(w.name+" disk", float64(w.written)/1e6, w.last.diskMiB)
			r.point(w.name+" memory", float64(w.written)/1e6, w.last.residentMiB)
			if err := w.history.compact(ctx); err != nil {
				return nil, err
			}
		}
	}
	return r, nil
}

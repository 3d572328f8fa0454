package main

import (
	"bytes"
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// growth inserts random keys into single nodes and counts them. It then kills
// Tagma's node, restarts it, and fails unless every key is there.
func growth(ctx context.Context, o options, l *lab) (*report, error) {
	writers, err := l.startSingleNodes(ctx, o)
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "million keys", yLabel: "CPU µs per insert"}
	if err := insertUpTo(ctx, o.keys, o.step, writers, r); err != nil {
		return nil, err
	}
	r.table("Operation", "Seconds")
	for _, w := range writers {
		if err := r.timed(fmt.Sprintf("%s: count %d keys", w.name, w.written), func() error {
			count, err := w.bulk.count(ctx)
			if err == nil && count != w.written {
				err = fmt.Errorf("counted %d", count)
			}
			return err
		}); err != nil {
			return nil, err
		}
	}
	tagma := writers[1]
	if o.maxKeys > o.keys {
		if err := insertUpTo(ctx, o.maxKeys, o.step, []*bulkWriter{tagma}, r); err != nil {
			return nil, err
		}
		r.table("Operation", "Seconds")
	}
	return r, l.crashAndVerify(ctx, tagma, r)
}

func insertUpTo(ctx context.Context, keys, step int, writers []*bulkWriter, r *report) error {
	r.table(bulkColumns...)
	for writers[0].written < keys {
		for _, w := range writers {
			cost, err := w.step(ctx, step, func(i int) pair { return pairOf(i, 0) }, r)
			if err != nil {
				return err
			}
			r.point(w.name, float64(w.written)/1e6, cost)
		}
	}
	return nil
}

func (l *lab) crashAndVerify(ctx context.Context, w *bulkWriter, r *report) error {
	killed := w.servers[0]
	killed.Kill()
	w.servers = nil
	if err := r.timed("Tagma: restart after kill -9, until a put succeeds", func() error {
		if err := l.start(w.system, killed.Cmd.Args...); err != nil {
			return err
		}
		return w.store.put(ctx, 0, pair{key: []byte("restarted")})
	}); err != nil {
		return err
	}
	if err := r.timed(fmt.Sprintf("Tagma: read and check all %d keys", w.written), func() error { return verify(ctx, w.dir, w.written) }); err != nil {
		return err
	}
	return r.timed("Tagma: stop on SIGTERM", func() error { return w.servers[0].Stop(syscall.SIGTERM) })
}

// verify requires exactly want distinct keys, each with the value that follows from it.
func verify(ctx context.Context, dir string, want int) error {
	c, err := client.Open(client.Options{Dir: dir, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer c.Close()
	var previous []byte
	found := 0
	err = c.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(keyPrefix))}, func(page kv.RangeReply, _ int64) error {
		for _, p := range page.KVs {
			if bytes.Compare(p.Key, previous) <= 0 || !bytes.Equal(p.Value, valueOf(p.Key, 0)) {
				return fmt.Errorf("key %q is out of order or has a wrong value", p.Key)
			}
			previous = p.Key
			found++
		}
		return nil
	})
	if err == nil && found != want {
		err = fmt.Errorf("found %d keys", found)
	}
	return err
}

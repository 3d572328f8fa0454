package live

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// ledger remembers every write that it makes, each to a key of its own, and finds
// out which are lost, done twice, or done though the client was told they were not.
type ledger struct {
	c     *client.Client
	pages []*page // by writer
}

// page is one writer's: the outcome of each of its rows.
type page struct {
	mu   sync.Mutex
	rows []model.Outcome // one is added for each write that begins
}

func newLedger(c *client.Client, writers int) *ledger {
	l := &ledger{c: c}
	for range writers {
		l.pages = append(l.pages, &page{})
	}
	return l
}

func ledgerKey(writer, row int) []byte { return fmt.Appendf(nil, "l/%03d/%09d", writer, row) }

// ledgerValue is what a row must hold; every sixteenth is a few kilobytes.
func ledgerValue(writer, row int) []byte {
	value := fmt.Appendf(nil, "row %d of writer %d;", row, writer)
	if row%16 == 0 {
		value = bytes.Repeat(value, 150)
	}
	return value
}

// write makes one row after the other until ctx ends.
func (l *ledger) write(ctx context.Context, writer int, pace *pace) {
	p := l.pages[writer]
	for pace.wait(ctx) {
		p.mu.Lock()
		row := len(p.rows)
		p.rows = append(p.rows, model.Unknown)
		p.mu.Unlock()
		_, _, err := l.c.Put(ctx, kv.Put{Key: ledgerKey(writer, row), Value: ledgerValue(writer, row)})
		p.mu.Lock()
		p.rows[row] = model.OutcomeOf(err)
		p.mu.Unlock()
	}
}

// balance is what a reading of the ledger found.
type balance struct {
	Acknowledged, Unknown, Lost, Duplicates, Wrong int
	First                                          string // what is wrong, the first case
}

func (b *balance) blame(count *int, what string, writer, row int) {
	*count++
	if b.First == "" {
		b.First = fmt.Sprintf("%s: %s", ledgerKey(writer, row), what)
	}
}

// read compares the store with what clients were told, from the given row of each
// writer on. It may run beside writers.
func (l *ledger) read(ctx context.Context, from []int) (b balance, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for writer, p := range l.pages {
		p.mu.Lock()
		told := append([]model.Outcome(nil), p.rows[from[writer]:]...)
		p.mu.Unlock()
		row := from[writer]
		end := ledgerKey(writer, row+len(told))
		for next := ledgerKey(writer, row); len(told) > 0; {
			reply, _, err := l.c.Range(ctx, kv.Range{Interval: kv.Interval{Key: next, End: end}, Limit: 2000, NoCount: true})
			if err != nil && async.Sleep(ctx, time.Second) {
				continue
			} else if err != nil {
				return b, fmt.Errorf("reading the ledger: %w", err)
			}
			for _, pair := range reply.KVs {
				for len(told) > 0 && bytes.Compare(ledgerKey(writer, row), pair.Key) < 0 {
					b.missing(told[0], writer, row)
					told, row = told[1:], row+1
				}
				if len(told) == 0 || !bytes.Equal(ledgerKey(writer, row), pair.Key) {
					b.blame(&b.Wrong, fmt.Sprintf("nobody wrote the key %q", pair.Key), writer, row)
					continue
				}
				b.there(told[0], pair, writer, row)
				told, row = told[1:], row+1
			}
			if next = reply.Next; !reply.More {
				break
			}
		}
		for ; len(told) > 0; told, row = told[1:], row+1 {
			b.missing(told[0], writer, row)
		}
	}
	return b, nil
}

// count notes one write, and adds it to wrong if the model forbids what was found.
func (b *balance) count(told model.Outcome, present bool, wrong *int, writer, row int) {
	switch told {
	case model.Done:
		b.Acknowledged++
	case model.Unknown:
		b.Unknown++
	}
	if err := model.CheckInsert(told, present); err != nil {
		b.blame(wrong, err.Error(), writer, row)
	}
}

func (b *balance) missing(told model.Outcome, writer, row int) {
	b.count(told, false, &b.Lost, writer, row)
}

func (b *balance) there(told model.Outcome, pair kv.KV, writer, row int) {
	b.count(told, true, &b.Wrong, writer, row)
	if pair.Version != 1 {
		b.blame(&b.Duplicates, fmt.Sprintf("one write, done %d times", pair.Version), writer, row)
	}
	if !bytes.Equal(pair.Value, ledgerValue(writer, row)) {
		b.blame(&b.Wrong, fmt.Sprintf("holds %.80q", pair.Value), writer, row)
	}
}

// ends are the numbers of the next rows, by writer.
func (l *ledger) ends() (rows []int) {
	for _, p := range l.pages {
		p.mu.Lock()
		rows = append(rows, len(p.rows))
		p.mu.Unlock()
	}
	return rows
}

package session

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func (c *driven) askMany(first uint64, count int) {
	for i := range uint64(count) {
		c.Ask(Read{Token: first + i, Op: []byte("get"), Deadline: 1 << 40})
	}
}

// answerOldest has a quorum answer the oldest question, and flushes after each answer as a driver does.
func (c *driven) answerOldest() {
	result := []byte("result")
	item := message.ReadItem{Kind: message.ReadRows, Full: true, Result: result, Digest: message.ResultDigest(result)}
	a := &message.ReadAnswer{Nonce: c.reads[0].nonce, Items: slices.Repeat([]message.ReadItem{item}, message.MaxReads)}
	for from := range c.cfg.Size().Quorum() {
		c.ReceiveRead(from, a, &c.out)
		c.FlushReads(&c.out)
	}
}

func TestLongQueueKeepsItsOrderAndLetsAReadBeOrdered(t *testing.T) {
	const reads, paused = 3 * maxUnderWay, maxUnderWay + 2
	c := newDriven()
	c.askMany(1, reads)
	c.Flush(&c.out)
	c.unread[paused-maxUnderWay-1].indexing.resumeAt = 1 << 30
	c.unread[len(c.unread)-1].state = readToOrder
	c.answerOldest()
	var queued, want []uint64
	for _, d := range c.unread {
		queued = append(queued, d.token)
	}
	for token := uint64(maxUnderWay + message.MaxReads + 2); token <= reads; token++ {
		want = append(want, token)
	}
	if !slices.Equal(queued, append([]uint64{paused}, want...)) {
		t.Fatalf("the queue has the reads %v", queued)
	}
	c.Clock(c.now+1, &c.out)
	if c.Flush(&c.out); len(c.flight) != 1 || c.flight[0].ops[0].token != reads {
		t.Errorf("after a tick, %d requests are in flight", len(c.flight))
	}
}

// BenchmarkQueuedReads answers one question of 64 reads, while some number of others wait.
func BenchmarkQueuedReads(b *testing.B) {
	for _, callers := range []int{maxUnderWay, 6400} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			c := newDriven()
			c.askMany(1, callers)
			for token := uint64(callers + 1); b.Loop(); token += message.MaxReads {
				c.out.Reset()
				c.FlushReads(&c.out)
				c.answerOldest()
				c.askMany(token, len(c.out.Done))
			}
		})
	}
}

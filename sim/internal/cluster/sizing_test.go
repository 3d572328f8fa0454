package cluster

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// sizingPage is the manual's page on bandwidth, with the constants of its formulas.
type sizingPage struct {
	text                                                                   string
	perPut, perRequest, perBatch, perDigest, perReply, perResult, question int
	answer                                                                 int
}

func readSizingPage(t *testing.T) (p sizingPage) {
	raw, err := os.ReadFile("../../../docs/operating/sizing.md")
	if err != nil {
		t.Fatal(err)
	}
	p.text = string(raw)
	_, formulas, _ := strings.Cut(p.text, "```text\n")
	if _, err := fmt.Sscanf(formulas, "requests = W × (s + %d) + R × %d\nvotes = (n − 1) × (B × %d + R × %d)\nreplies = R × %d + W × %d\nreads = G × (k + %d)\nanswers = G × (s + n × %d)\n",
		&p.perPut, &p.perRequest, &p.perBatch, &p.perDigest, &p.perReply, &p.perResult, &p.question, &p.answer); err != nil {
		t.Fatalf("the formulas: %v", err)
	}
	return p
}

func (p sizingPage) writes(n, size, puts, requests, batches int) (requestBytes, votes, replies int) {
	return puts*(size+p.perPut) + requests*p.perRequest, (n - 1) * (batches*p.perBatch + requests*p.perDigest), requests*p.perReply + puts*p.perResult
}

// hostBytes counts the frames that pass the network. Clients are the nil node.
type hostBytes struct {
	sent, received    map[*node]int
	requests, batches int // as copies
	secondReplies     int // bytes of the final replies that follow tentative ones, which sent and received leave out
}

func (w *world) countBytes() *hostBytes {
	b := &hostBytes{sent: map[*node]int{}, received: map[*node]int{}}
	type reply struct {
		from   *node
		number uint64
	}
	tentative := map[reply]bool{}
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		if _, number, _ := pbft.RequestOf(f); pbft.Kind(f.Kind) == pbft.KindReply {
			if tentative[reply{from, number}] {
				b.secondReplies += len(f.Raw())
				return false
			}
			tentative[reply{from, number}] = pbft.IsTentative(f)
		}
		b.sent[from] += len(f.Raw())
		b.received[to] += len(f.Raw())
		if pbft.Kind(f.Kind) == pbft.KindRequest && from == nil {
			b.requests++
		} else if pbft.Kind(f.Kind) == pbft.KindPrePrepare {
			b.batches++
		}
		return false
	}
	return b
}

func TestSizingFormulasMatchTheTraffic(t *testing.T) {
	testenv.FullTier(t)
	const keySize, rounds = 10, 16
	p := readSizingPage(t)
	for _, c := range []struct{ n, size, callers int }{{4, 128, 1}, {4, 1024, 10}, {7, 128, 1}, {4, 40_000, 1}} {
		runScript(t, func(w *world) {
			check := func(what string, got, formula int) {
				t.Logf("%+v: %s %d bytes, and the formula gives %d", c, what, got, formula)
				w.require(got > formula*4/5 && got < formula*11/10, "%+v: %s %d bytes, and the formula gives %d", c, what, got, formula)
			}
			key := func(round, caller int) []byte { return fmt.Appendf(nil, "%05d%05d", round, caller) }
			w.found(setup{nodes: c.n, groups: [][]int{[]int{0, 1, 2, 3, 4, 5, 6}[:c.n]}, keyspaces: 1})
			user := w.user(w.truth.spaces[0])
			user.do(increment)
			w.sleep(3 * second)
			b := w.countBytes()
			for round := range rounds {
				for caller := range c.callers {
					user.submit(kv.Put{Key: key(round, caller), Value: make([]byte, c.size-keySize)}.Encode(), directory.Write)
				}
				w.await("puts", user.idle)
			}
			w.sleep(5 * tick)
			requests, votes, replies := p.writes(c.n, c.size, rounds*c.callers, b.requests/c.n, b.batches/(c.n-1))
			check("clients send", b.sent[nil], c.n*requests)
			check("clients receive", b.received[nil], c.n*replies)
			w.require(b.secondReplies <= b.received[nil], "%+v: tentative replies more than double the replies", c)
			check("a backup receives", b.received[w.nodes[1]], requests+votes)
			if c.size < 32<<10 { // announcements, which the page leaves out, are a large part of the little that it sends
				check("the primary sends", b.sent[w.nodes[0]], votes+replies)
			}
			if c.size > 512 {
				w.sleep(3 * second)
				b = w.countBytes()
				for round := range rounds {
					user.submit(kv.Range{Interval: kv.Interval{Key: key(round, 0)}}.Encode(), 0)
					w.await("a read", user.idle)
				}
				w.sleep(5 * tick)
				check("readers send", b.sent[nil], c.n*rounds*(keySize+p.question))
				check("readers receive", b.received[nil], rounds*(c.size+c.n*p.answer))
			}
		})
	}
}

func TestSizingExampleFollowsTheFormulas(t *testing.T) {
	p := readSizingPage(t)
	requests, votes, replies := p.writes(4, 1024, 2000, 500, 500)
	for _, want := range []string{
		"A group of four takes 2,000 puts of 1 KiB per second, in 500 requests and 500 batches.",
		fmt.Sprintf("requests = %d kB/s, votes = %d kB/s and replies = %d kB/s", requests/1000, votes/1000, replies/1000),
		fmt.Sprintf("receives %.0f Mbit/s and sends %.0f Mbit/s", float64(requests+votes)*8/1e6, float64(votes+replies)*8/1e6),
		fmt.Sprintf("together send %.0f Mbit/s", float64(4*requests)*8/1e6),
	} {
		if !strings.Contains(p.text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

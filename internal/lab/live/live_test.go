//go:build linux

package live

import (
	"io"
	"math"
	"math/bits"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestKills is a small slice of a campaign: real processes, one of them killed,
// then all.
func TestKills(t *testing.T) {
	testenv.FullTier(t)
	binary := filepath.Join(t.TempDir(), "tagma")
	if err := testenv.Build(".", binary, "../../../cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	k := &kills{binary: binary, dir: filepath.Join(t.TempDir(), "c"), nodes: 4, single: 1, all: 1, period: 50 * time.Millisecond, limit: time.Hour, progress: t.Output()}
	if err := k.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if k.Kills != 5 || k.Acknowledged == 0 || k.Steps == 0 {
		t.Errorf("little was tried: %+v", k.killsReport)
	}
}

// TestHistoriesAreJudged: a read that misses a write that was over is found, and
// one that may be explained is not.
func TestHistoriesAreJudged(t *testing.T) {
	op := func(s step, call, end int64) porcupine.Operation {
		return porcupine.Operation{Input: s, Call: call, Output: s, Return: end}
	}
	put, swap := step{Kind: stepPut, Value: "a"}, step{Kind: stepSwap, Expect: "a", Value: "b", Unknown: "time-out"}
	for _, x := range []struct {
		name   string
		ops    []porcupine.Operation
		linear bool
	}{
		{"right", []porcupine.Operation{op(put, 0, 1), op(step{Kind: stepGet, Found: "a"}, 2, 3), op(step{Kind: stepDel, Worked: true}, 4, 5), op(step{Kind: stepGet}, 6, 7)}, true},
		{"stale", []porcupine.Operation{op(put, 0, 1), op(step{Kind: stepGet}, 2, 3)}, false},
		{"unknown, seen late", []porcupine.Operation{op(put, 0, 1), op(swap, 2, math.MaxInt64), op(step{Kind: stepGet, Found: "a"}, 3, 4), op(step{Kind: stepGet, Found: "b"}, 5, 6)}, true},
		{"unknown, undone", []porcupine.Operation{op(put, 0, 1), op(swap, 2, math.MaxInt64), op(step{Kind: stepGet, Found: "b"}, 3, 4), op(step{Kind: stepGet, Found: "a"}, 5, 6)}, false},
		{"done twice", []porcupine.Operation{op(put, 0, 1), op(step{Kind: stepDel, Worked: true}, 2, 3), op(step{Kind: stepGet, Found: "a"}, 4, 5)}, false},
	} {
		if err := (&history{ops: x.ops}).check(t.TempDir()); (err == nil) != x.linear {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}

// TestLedgerIsJudged: what contradicts the answers that clients got is named.
func TestLedgerIsJudged(t *testing.T) {
	right := kv.KV{Value: ledgerValue(1, 2), Version: 1}
	for _, x := range []struct {
		name, want string
		judge      func(b *balance)
	}{
		{"there", "", func(b *balance) {
			b.there(model.Done, right, 1, 2)
			b.there(model.Unknown, right, 1, 2)
		}},
		{"not there", "", func(b *balance) { b.missing(model.Unknown, 1, 2); b.missing(model.NotDone, 1, 2) }},
		{"lost", "lost", func(b *balance) { b.missing(model.Done, 1, 2) }},
		{"twice", "2 times", func(b *balance) { b.there(model.Unknown, kv.KV{Value: right.Value, Version: 2}, 1, 2) }},
		{"wrong", "holds", func(b *balance) { b.there(model.Done, kv.KV{Value: ledgerValue(1, 3), Version: 1}, 1, 2) }},
		{"done all the same", "told it was not", func(b *balance) { b.there(model.NotDone, right, 1, 2) }},
	} {
		b := &balance{}
		x.judge(b)
		if (b.First == "") != (x.want == "") || !strings.Contains(b.First, x.want) {
			t.Errorf("%s: %+v", x.name, b)
		}
	}
}

// TestSlope: growth is per hour, and what came before the warm-up does not count.
func TestSlope(t *testing.T) {
	samples := []sample{{minutes: 0, memory: 900}, {minutes: 6, memory: 10}, {minutes: 12, memory: 11}, {minutes: 18, memory: 12}}
	if got := slope(samples, 5, func(x sample) float64 { return x.memory }); math.Abs(got-10) > 1e-6 {
		t.Errorf("%g MiB an hour, want 10", got)
	}
}

// TestProxy: what passes is what the fault says, and a fault ends.
func TestProxy(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	p, err := proxy.New(nil, l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	join := func() (from, to net.Conn) {
		t.Helper()
		from, err := net.Dial("tcp", p.Address())
		if err == nil {
			to, err = l.Accept()
		}
		if err != nil {
			t.Fatal(err)
		}
		return from, to
	}
	from, to := join()
	p.There.Set(proxy.Fault{Hole: true})
	from.Write([]byte("held"))
	p.There.Set(proxy.Fault{Rate: 1 << 20, Delay: time.Millisecond})
	got := make([]byte, 4)
	if _, err := io.ReadFull(to, got); err != nil || string(got) != "held" {
		t.Errorf("%q, %v", got, err)
	}
	p.There.Set(proxy.Fault{Flip: 1})
	from.Write([]byte{0})
	if _, err := io.ReadFull(to, got[:1]); err != nil || bits.OnesCount8(got[0]) != 1 {
		t.Errorf("%08b, %v: not one bit is turned", got[0], err)
	}
	p.There.Set(proxy.Fault{Cut: true})
	if _, err := to.Read(got); err == nil {
		t.Error("the connection was not cut")
	}
	p.There.Set(proxy.Fault{})
	from, to = join()
	from.Write([]byte("on"))
	if _, err := io.ReadFull(to, got[:2]); err != nil || string(got[:2]) != "on" {
		t.Errorf("%q, %v", got[:2], err)
	}
}

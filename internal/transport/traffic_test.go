package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func between(d, least, most time.Duration) bool { return d >= least && d <= most }

// The link passes a MiB a second, in the bubble's exact time.
func TestTrafficShowsASaturatedLink(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link, stop := slowLink(t, a, b, network)
		accepted := next(t, b.up)
		offer(link, randomFrame(1<<20), randomFrame(1<<20+1))
		<-time.After(500 * time.Millisecond)
		if got := link.Traffic(); got.Queued < 2<<20 || got.Out.Wait != 500*time.Millisecond || got.Out.Busy != 500*time.Millisecond || got.Out.Bytes > 600<<10 {
			t.Errorf("while frames wait: %+v", got)
		}
		b.receive(2)
		<-time.After(time.Second)
		out, in := link.Traffic(), accepted.Traffic()
		if out.Queued != 0 || out.Out.Bytes < 2<<20 || out.Out.Bytes != in.In.Bytes || out.In.Busy != 0 || in.Out.Busy > time.Millisecond {
			t.Errorf("the sender has %+v, and the receiver %+v", out, in)
		}
		for name, d := range map[string]time.Duration{"sender's wait": out.Out.Wait, "sender's busy time": out.Out.Busy,
			"receiver's busy time": in.In.Busy, "receiver's wait, twice": 2 * in.In.Wait} {
			if !between(d, 2*time.Second, 2300*time.Millisecond) {
				t.Errorf("the %s is %v", name, d)
			}
		}
		<-time.After(2 * peakPeriod)
		out.Out.Wait, in.In.Wait = 0, 0
		if link.Traffic() != out || accepted.Traffic() != in {
			t.Errorf("an idle link has %+v and %+v", link.Traffic(), accepted.Traffic())
		}
		if stop(); link.Traffic() != out {
			t.Errorf("a closed link has %+v, want %+v", link.Traffic(), out)
		}
	})
}

func TestTrafficCountsDropsAndOutlastsConnections(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link, stop := slowLink(t, a, b, network)
		defer stop()
		frame := make([]byte, 3<<20)
		for range maxQueue/len(frame) + 3 {
			link.Send(frame)
		}
		<-time.After(time.Second)
		before := link.Traffic()
		next(t, b.up).Close()
		next(t, a.down)
		next(t, a.up)
		synctest.Wait()
		if got := link.Traffic(); before.Dropped != 3 || got.Dropped != 3 || got.Queued != 0 || got.Out.Bytes <= before.Out.Bytes || got.Out.Busy < time.Second {
			t.Errorf("%+v became %+v", before, got)
		}
	})
}

// Connections that share a saturated link take turns, so each one's bytes come in bursts.
func TestPausesCountAsFarAsThePathsDelayExplainsThem(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link, stop := slowLink(t, a, b, network)
		defer stop()
		accepted := next(t, b.up)
		for _, delay := range []time.Duration{0, time.Second} {
			for _, l := range []*Link{link, accepted} {
				m := &l.conn.Load().wire.meter
				m.mu.Lock()
				m.delay, m.delayAt = delay, time.Now().Add(time.Hour)
				m.mu.Unlock()
			}
			out, in := link.Traffic().Out.Busy, accepted.Traffic().In.Busy
			for range 10 {
				offer(link, randomFrame(25<<10))
				<-time.After(100 * time.Millisecond)
			}
			want := max(delay, 250*time.Millisecond)
			if out, in = link.Traffic().Out.Busy-out, accepted.Traffic().In.Busy-in; !between(out, want*9/10, want*11/10) || !between(in, want*9/10, want*11/10) {
				t.Errorf("with a delay of %v the ends were busy for %v and %v of a second", delay, out, in)
			}
		}
	})
}

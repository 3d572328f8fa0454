package backup

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// heldGroups answers a cut for two groups.
type heldGroups struct {
	mu    sync.Mutex
	state [2]control.Held
	until [2]time.Time
	holds int // requests that have set or renewed one
}

func (g *heldGroups) cut() *cut {
	groups := []*directory.Group{{}, {ID: 1, Ranges: directory.Everything()}}
	return &cut{ask: g.ask, groups: groups, directory: &directory.Snapshot{Groups: groups}, patience: time.Minute}
}

func (g *heldGroups) ask(_ context.Context, id uint64, op *control.HoldParts) (control.Held, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state[id].Slot++
	g.until[id] = time.Now().Add(time.Duration(op.Millis) * time.Millisecond)
	g.holds += int(min(op.Millis, 1))
	return g.state[id], nil
}

func (g *heldGroups) change(edit func(*control.Held)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	edit(&g.state[1])
}

func (g *heldGroups) held() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.until[0]) || time.Now().Before(g.until[1])
}

func TestCutNoticesWhatGetsPastTheHold(t *testing.T) {
	for _, c := range []struct {
		want error
		edit func(*control.Held)
	}{{nil, func(*control.Held) {}}, {errLapsed, func(r *control.Held) { r.LastPart++ }}, {errMoving, func(r *control.Held) { r.Move++ }}} {
		for lastPart := range uint64(2) {
			synctest.Test(t, func(t *testing.T) {
				g, ctx := &heldGroups{state: [2]control.Held{1: {LastPart: lastPart}}}, t.Context()
				k := g.cut()
				defer k.end(ctx)
				if err := k.begin(ctx); err != nil || !async.Sleep(ctx, time.Minute) || g.held() != (lastPart > 0) {
					t.Fatalf("with last part %d, held is %t: %v", lastPart, g.held(), err)
				}
				g.change(c.edit)
				if err := k.confirm(ctx); !errors.Is(err, c.want) || g.held() || lastPart == 0 && g.holds > 0 {
					t.Fatalf("confirm gives %v; want %v and no hold", err, c.want)
				}
				if err := errors.Join(k.begin(ctx), k.confirm(ctx)); err != nil {
					t.Fatal(err)
				}
				released := message.Seq(g.state[1].Slot)
				g.change(c.edit)
				if before, at := k.covers(ctx, 1, released-1), k.covers(ctx, 1, released); before != nil || !errors.Is(at, c.want) {
					t.Errorf("a state before the release gives %v, and one of its slot %v; want %v", before, at, c.want)
				}
			})
		}
	}
}

func TestCutWaitsForLocksAndNamesOneThatStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, ctx := &heldGroups{state: [2]control.Held{{Locked: true, Keyspace: "from", Awaited: "to"}}}, t.Context()
		k := g.cut()
		err := k.begin(ctx)
		if k.end(ctx); err == nil || !strings.Contains(err.Error(), `group 0 still has a lock in keyspace "from", which waits for keyspace "to" in group 1; see`) || g.held() {
			t.Errorf("held is %t after %v", g.held(), err)
		}
		if g.holds > 150 {
			t.Errorf("%d requests in a minute", g.holds)
		}

		g, began := &heldGroups{state: [2]control.Held{1: {Locked: true}}}, time.Now()
		time.AfterFunc(10*time.Second, func() { g.change(func(r *control.Held) { r.Locked = false }) })
		k = g.cut()
		if err := errors.Join(k.begin(ctx), k.confirm(ctx)); err != nil || time.Since(began) < 10*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestCutHoldsOnlyALaterPassDuringItsDownload(t *testing.T) {
	for name, c := range map[string]struct {
		brief, beforeRelease, duringDownload bool        // the last two: when a part gets in
		slot                                 message.Seq // of the downloaded state
		want                                 error
	}{
		"pinned":             {brief: true, duringDownload: true, slot: 2},
		"dropped":            {brief: true, duringDownload: true, slot: 100, want: errLapsed},
		"dropped, but quiet": {brief: true, slot: 100},
		"lapsed":             {brief: true, beforeRelease: true, slot: 1, want: errLapsed},
		"later pass":         {slot: 2},
		"later pass, lapsed": {duringDownload: true, slot: 1, want: errLapsed},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, downloaded := &heldGroups{state: [2]control.Held{1: {LastPart: 1}}}, false
			accept := func(part bool) {
				if part {
					g.change(func(r *control.Held) { r.LastPart++ })
				}
			}
			k := g.cut()
			k.brief = c.brief
			err := k.take(t.Context(), func() error {
				accept(c.beforeRelease)
				return nil
			}, func() ([]message.Seq, error) {
				if downloaded = true; g.held() == c.brief {
					t.Errorf("%s: during the download, held is %t", name, g.held())
				}
				accept(c.duringDownload)
				return []message.Seq{c.slot, c.slot}, nil
			})
			if !errors.Is(err, c.want) || !downloaded || g.held() {
				t.Errorf("%s: downloaded is %t and held %t after %v; want %v", name, downloaded, g.held(), err, c.want)
			}
		})
	}
}

func TestATimeoutDoesNotWarnAgainstRepeatingTheBackup(t *testing.T) {
	err := groupFailed(3, "take a checkpoint", &advice.Error{Outcome: session.OutcomeUnknown, Cause: "timed out", Next: "retry only what is safe to run twice"})
	if want := "group 3 did not take a checkpoint: timed out; see `tagma status`"; err.Error() != want || advice.Unknown(err) {
		t.Errorf("got %q; want the definite %q", err, want)
	}
}

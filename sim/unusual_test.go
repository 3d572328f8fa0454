package sim_test

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

type executeFunc func(machine.Rows, machine.Call) []byte

func (f executeFunc) Execute(rows machine.Rows, call machine.Call) []byte { return f(rows, call) }

// transcript keeps the log of a test too.
type transcript struct {
	findings
	log string
}

func (r *transcript) Log(args ...any) { r.log += fmt.Sprint(args...) }

func checkOnce(f executeFunc) (r transcript) {
	sim.CheckWith(&r, sim.CheckOptions{Runs: 1, Machine: func() machine.Machine { return f }, Operation: noOperation})
	return r
}

func storesSeconds(rows machine.Rows, _ machine.Call) []byte {
	setNumber(rows, "at", time.Now().Unix())
	return nil
}

// The worker is older than the check, as one is that an init function starts.
func TestCheckBesideAWorker(t *testing.T) {
	testenv.FullTier(t)
	work := make(chan chan []byte)
	defer close(work)
	go func() {
		for reply := range work {
			reply <- []byte("done")
		}
	}()
	r := checkOnce(func(machine.Rows, machine.Call) []byte {
		reply := make(chan []byte)
		work <- reply
		return <-reply
	})
	if len(r.findings) > 0 || !strings.Contains(r.log, "TestCheckBesideAWorker has started") {
		t.Errorf("a correct machine gets %q", r)
	}
}

func TestCheckInABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if r := checkOnce(ticker{1000}.Execute); len(r.findings) > 0 || !strings.Contains(r.log, "runs in a synctest bubble") {
			t.Errorf("a correct machine gets %q", r)
		}
		if r := checkOnce(storesSeconds); len(r.findings) != 1 || !strings.Contains(r.findings[0], "may also be the wall clock") {
			t.Errorf("a machine that stores the time gets %q", r)
		}
	})
}

// None of this reaches the rows or the result, and none of it keeps the check from setting the clock.
func TestCheckPassesHarmlessEffects(t *testing.T) {
	channels := sync.Pool{New: func() any { return make(chan int64, 1) }}
	square := sync.OnceValue(func() int64 { return 12 * 12 })
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	execute := func(rows machine.Rows, _ machine.Call) []byte {
		began, answer := time.Now(), channels.Get().(chan int64)
		channels.Put(channels.New()) // as if the pool had been empty
		go func() {
			answer <- square()
			time.Sleep(time.Millisecond)
			log.Info("executed", "took", time.Since(began))
		}()
		setNumber(rows, "sum", number(rows, "sum")+<-answer)
		return nil
	}
	for range 2 { // the second takes from the pool what the first has left
		if r := checkOnce(execute); len(r.findings) > 0 || r.log != "" {
			t.Errorf("got %q", r)
		}
	}
}

// sloppy breaks those rules of package machine that replicas do not depend on.
type sloppy struct{}

func (s sloppy) Execute(rows machine.Rows, call machine.Call) []byte {
	switch string(call.Op) {
	case "get":
		setNumber(rows, "gets", number(rows, "gets")+1)
		value, _ := rows.Get([]byte("n"))
		return value
	case "clear", "clear back":
		scan, cleared := rows.Scan, 0
		if len(call.Op) > len("clear") {
			scan = rows.ScanBack
		}
		scan([]byte("log"), []byte("loh"), func(key, _ []byte) bool { rows.Delete(key); cleared++; return true })
		return strconv.AppendInt(nil, int64(cleared), 10)
	}
	n, ok := rows.Get([]byte("n"))
	if !ok {
		n = []byte{0}
	}
	n[0]++
	rows.Set(append([]byte("log"), n...), make([]byte, 300))
	rows.Set([]byte("n"), n)
	return call.Op
}

func (sloppy) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	value, ok := rows.Get([]byte("n"))
	return value, 1, ok && string(call.Op) == "get"
}

func (sloppy) Version(machine.Rows) uint64     { return 1 }
func (sloppy) Bump(machine.Rows, machine.Bump) {}
func (sloppy) Grows([]byte) bool               { return false }
func (sloppy) Tells([]byte) bool               { return false }

// Such a machine has always passed Check, and works in a cluster.
func TestCheckPassesWhatOnlyCheckWithRefuses(t *testing.T) {
	o := sim.CheckOptions{Runs: 1, Machine: func() machine.Machine { return sloppy{} }, Operation: func(c *sim.Chooser, _ sim.Exchange) []byte {
		return []byte([]string{"add", "add", "add", "get", "clear", "clear back"}[c.Choose(6)])
	}}
	var found findings
	if sim.CheckWith(&found, o); len(found) != 1 {
		t.Errorf("CheckWith reports %q", found)
	}
	o.Runs = 2
	sim.CheckWith(t, sim.Lenient(o))
}

func TestCheckNamesHarmfulFaults(t *testing.T) {
	harmful := []string{"seconds", "first of a map", "field", "Expire does nothing", "Read writes", "Read differs", "version falls",
		"changes a row in place", "adds twice", "panics"}
	for _, f := range plantedFaults {
		if !slices.Contains(harmful, f.mistake) {
			continue
		}
		o := bookingOptions(f.mistake)
		var found findings
		sim.Check(&found, o.Machine, func(c *sim.Chooser) []byte { return o.Operation(c, sim.Exchange{}) })
		if len(found) != 1 || !strings.HasPrefix(found[0], "sim.Check found "+f.kind+"\n") {
			t.Errorf("%s: got %q", f.mistake, found)
		}
	}
}

// lessee notes by how much an operation's time is ahead of its lease clock.
type lessee struct{ ticker }

func (lessee) UsesLeaseClock() {}

func (l lessee) Execute(rows machine.Rows, call machine.Call) []byte {
	setNumber(rows, "lag", call.LeaseLag)
	setNumber(rows, "lease clock", call.Time-call.LeaseLag)
	call.Time -= call.LeaseLag
	return l.ticker.Execute(rows, call)
}

func (l lessee) Expire(rows machine.Rows, time int64) {
	setNumber(rows, "behind", max(number(rows, "behind"), number(rows, "lease clock")-time))
	l.ticker.Expire(rows, time)
}

func TestCheckLetsTheLeaseClockLag(t *testing.T) {
	lagged := false
	sim.CheckWith(t, sim.CheckOptions{Seed: 3, Runs: 1, Machine: func() machine.Machine { return lessee{ticker{100}} }, Operation: noOperation,
		Invariant: func(rows machine.Rows) error {
			lagged = lagged || number(rows, "lag") > 0
			if behind := number(rows, "behind"); behind > 0 {
				return fmt.Errorf("the lease clock has gone back by %d ms", behind)
			}
			return nil
		}})
	if !lagged {
		t.Error("Call.LeaseLag was always 0")
	}
}

func TestCheckReachesTheNewestVersion(t *testing.T) {
	newest := 0
	saw := func(_ *booking, call machine.Call) { newest = max(newest, call.MachineVersion) }
	sim.CheckWith(t, sim.CheckOptions{Runs: 1, Operation: noOperation, Machine: func() machine.Machine { return spy{&booking{newest: machine.MaxVersion}, saw} }})
	if newest != machine.MaxVersion {
		t.Errorf("the run has ended at version %d", newest)
	}
}

package sim_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// booking is a machine with most optional interfaces: "hold" takes its only seat for an hour, "free"
// gives it back, and "get" counts the holds. It makes at most one mistake.
type booking struct {
	mistake string
	newest  int // machine version; from 2 on a hold counts twice
	calls   int
	shared  *atomic.Int64
}

var bookingLog = machine.EventLog{Prefix: 0}

func number(rows machine.Rows, key string) int64 {
	stored, _ := rows.Get([]byte(key))
	n, _ := strconv.ParseInt(string(stored), 10, 64)
	return n
}

func setNumber(rows machine.Rows, key string, n int64) {
	rows.Set([]byte(key), strconv.AppendInt(nil, n, 10))
}

func (b *booking) Execute(rows machine.Rows, call machine.Call) []byte {
	switch op := string(call.Op); {
	case op == "hold" && b.Due(rows) == 0:
		if b.mistake == "first write ignores the floor" {
			call.Floor = 0
		}
		return b.hold(rows, call)
	case op == "free" && b.Due(rows) != 0:
		rows.Delete([]byte("due"))
		bookingLog.Advance(rows, call)
		if b.mistake == "Grows is wrong" {
			rows.Set([]byte("note"), make([]byte, 2000))
		}
		return []byte("freed")
	case op == "get" && b.mistake == "Execute writes for a read":
		setNumber(rows, "gets", number(rows, "gets")+1)
		fallthrough
	case op == "get" && b.mistake != "Read differs":
		return fmt.Appendf(nil, "%d holds", number(rows, "holds"))
	case b.mistake == "returns Op":
		return call.Op
	case b.mistake == "changes Op":
		call.Op[0]++
	case b.mistake == "refusals pile up":
		refusals, _ := rows.Get([]byte("refusals"))
		rows.Set([]byte("refusals"), make([]byte, len(refusals)+100))
	case b.mistake == "Tells is wrong":
		return make([]byte, 2000)
	case b.mistake == "panics":
		return []byte{call.Op[len("hold")]}
	}
	return []byte("refused")
}

func (b *booking) hold(rows machine.Rows, call machine.Call) []byte {
	old, _ := rows.Get([]byte("holds"))
	holds := number(rows, "holds") + 1
	if call.MachineVersion >= 2 || b.mistake == "ungated" && b.newest >= 2 {
		holds++
	}
	setNumber(rows, "holds", holds)
	setNumber(rows, "due", call.Time+time.Hour.Milliseconds())
	if b.mistake != "keeps its version" {
		if _, err := bookingLog.Append(rows, call, "holds", nil); err != nil {
			return []byte(err.Error())
		}
	}
	b.calls++
	switch b.mistake {
	case "nanoseconds":
		setNumber(rows, "at", time.Now().UnixNano())
	case "seconds":
		setNumber(rows, "at", time.Now().Unix())
	case "year":
		setNumber(rows, "at", int64(time.Now().Year()))
	case "compares with the clock":
		return strconv.AppendBool(nil, time.Now().Year() < 2100)
	case "first of a map":
		for seat := range map[string]bool{"aisle": true, "window": true} {
			rows.Set([]byte("seat"), []byte(seat))
			break
		}
	case "all of a large map":
		seats := map[int]bool{}
		for i := range 100 {
			seats[i] = true
		}
		for seat := range seats {
			setNumber(rows, "seat "+strconv.Itoa(seat), 1)
		}
	case "random":
		setNumber(rows, "token", rand.Int64())
	case "field":
		setNumber(rows, "calls", int64(b.calls))
	case "shared variable":
		setNumber(rows, "calls", b.shared.Add(1))
	case "old slice":
		rows.Set([]byte("previous"), old)
	case "returns a row":
		old, _ = rows.Get([]byte("holds"))
		return old
	case "changes a row in place":
		old, _ = rows.Get([]byte("holds"))
		old[0]++
	case "adds twice":
		rows.Add([]byte("holds"), nil)
	case "writes in a scan":
		rows.Scan(nil, nil, func(key, _ []byte) bool { rows.Delete(key); return false })
	case "long key":
		rows.Set(make([]byte, 61<<10), nil)
	}
	return []byte("held")
}

func (b *booking) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	if string(call.Op) != "get" || b.mistake == "ok depends on rows" && b.Due(rows) != 0 {
		return nil, 0, false
	}
	switch b.mistake {
	case "Read writes":
		setNumber(rows, "reads", 1)
	case "Read has no version":
		return fmt.Appendf(nil, "%d holds", number(rows, "holds")), 0, true
	}
	return fmt.Appendf(nil, "%d holds", number(rows, "holds")), b.Version(rows), true
}

func (b *booking) Version(rows machine.Rows) uint64 {
	if b.mistake == "version beside the log" {
		return uint64(number(rows, "holds")) + bookingLog.Version(rows)
	}
	return bookingLog.Version(rows)
}

func (*booking) Due(rows machine.Rows) int64 { return number(rows, "due") }

func (b *booking) Expire(rows machine.Rows, now int64) {
	switch b.mistake {
	case "Expire does nothing":
		return
	case "Expire only counts":
		setNumber(rows, "expired", number(rows, "expired")+1)
		return
	case "Expire is due again at once":
		setNumber(rows, "due", now)
		bookingLog.Advance(rows, machine.Call{})
		return
	case "Expire breaks the invariant":
		setNumber(rows, "holds", -1)
	case "Expire is ungated":
		setNumber(rows, "expired", int64(b.newest))
	case "version falls":
		rows.Delete([]byte{bookingLog.Prefix})
		rows.Delete([]byte("due"))
		return
	}
	rows.Delete([]byte("due"))
	bookingLog.Advance(rows, machine.Call{})
}

func (b *booking) MayProve(rows machine.Rows, _ machine.Call) ([]byte, bool) {
	if b.mistake == "MayProve writes" {
		rows.Delete([]byte("due"))
	}
	return nil, true
}

func (b *booking) MayFollow(rows machine.Rows, _ machine.Call, topic string) bool {
	if b.mistake == "MayFollow writes" && topic == "holds" {
		setNumber(rows, "followers", 1)
	}
	return true
}

func (b *booking) Bump(rows machine.Rows, by machine.Bump) {
	if b.mistake != "no bump" {
		bookingLog.Bump(rows, by)
	}
}

func (b *booking) Tombstone(rows machine.Rows) (key, value []byte) {
	key, value = bookingLog.Tombstone(rows)
	if b.mistake == "empty tombstone" {
		return key, nil
	} else if b.mistake == "Tombstone reads another row" && number(rows, "holds") == 0 {
		return nil, nil
	}
	return key, value
}

func (b *booking) RestoreRow(rows machine.Rows, key, value []byte) {
	if b.mistake == "restores the version's row" {
		rows.Set(key, value)
		return
	}
	bookingLog.RestoreRow(rows, key, value)
}

func (b *booking) FinishRestore(rows machine.Rows, call machine.Call) {
	switch b.mistake {
	case "restore ignores the floor":
		call.Floor = 0
	case "restore breaks the invariant":
		setNumber(rows, "holds", -1)
	}
	bookingLog.FinishRestore(rows, call)
}

func (b *booking) Grows(op []byte) bool {
	return string(op) == "hold" || b.mistake == "Grows is ungated" && b.newest >= 2
}

func (*booking) Tells([]byte) bool                       { return false }
func (*booking) EventLog() machine.EventLog              { return bookingLog }
func (*booking) KeepsAllStateInRows()                    {}
func (b *booking) MachineVersions() (oldest, newest int) { return 1, b.newest }

func bookingOptions(mistake string) sim.CheckOptions {
	shared := new(atomic.Int64)
	return sim.CheckOptions{
		Machine:  func() machine.Machine { return &booking{mistake: mistake, newest: 2, shared: shared} },
		Previous: func() machine.Machine { return &booking{mistake: mistake, newest: 1, shared: shared} },
		Operation: func(c *sim.Chooser, _ sim.Exchange) []byte {
			return []byte([]string{"hold", "hold", "hold", "get", "get", "free", "junk"}[c.Choose(7)])
		},
		Invariant: func(rows machine.Rows) error {
			if number(rows, "holds") < 0 {
				return errors.New("fewer than no holds")
			}
			return nil
		},
	}
}

// plantedFaults has the kind of fault that Check must name, and a part of its evidence.
var plantedFaults = []struct{ mistake, kind, evidence string }{
	{"nanoseconds", "use of the wall clock", `differs is "at"`},
	{"seconds", "use of the wall clock", `in another year: "946684800"`},
	{"year", "use of the wall clock", `in another year: "2000"`},
	{"compares with the clock", "use of the wall clock", `in another year: "false"`},
	{"first of a map", "map order", `differs is "seat"`},
	{"all of a large map", "map order", "in another order"},
	{"random", "state outside the rows, or randomness", `differs is "token"`},
	{"shared variable", "state outside the rows, or randomness", `differs is "calls"`},
	{"field", "state outside the rows", `differs is "calls"`},
	{"ungated", "a change that no version gates", "\"holds\":\n    previous release: \"1\"\n    new release: \"2\""},
	{"Expire is ungated", "a change that no version gates", `differs is "expired"`},
	{"Grows is ungated", "a change that no version gates", "This method gets no version"},
	{"Expire breaks the invariant", "a broken invariant", "fewer than no holds"},
	{"restore breaks the invariant", "a broken invariant", "After FinishRestore"},
	{"Expire does nothing", "an Expire that leaves its deadline", "changes no row"},
	{"Expire only counts", "an Expire that leaves its deadline", "calls of Expire("},
	{"Expire is due again at once", "an Expire that leaves its deadline", "calls of Expire("},
	{"Read writes", "a Read that writes", `Read("get") writes the row "reads"`},
	{"Read differs", "a Read that differs from Execute", `Execute: "refused"`},
	{"Execute writes for a read", "a Read that differs from Execute", `writes the row "gets"`},
	{"ok depends on rows", "a Read whose ok depends on the rows", `Read("get")`},
	{"MayProve writes", "a MayProve that writes", `"due"`},
	{"MayFollow writes", "a MayFollow that writes", `MayFollow("holds")`},
	{"keeps its version", "a wrong Version", `changes the result of Read("get")`},
	{"version falls", "a wrong Version", "lowers the version"},
	{"version beside the log", "a wrong Version", "EventLog"},
	{"Read has no version", "a wrong Version", "but Version returns"},
	{"first write ignores the floor", "a wrong Version", "never written"},
	{"no bump", "a wrong Version", "Bump.Next"},
	{"empty tombstone", "a wrong Version", "a deleted keyspace"},
	{"restore ignores the floor", "a wrong Version", "FinishRestore"},
	{"Tombstone reads another row", "an unstable Tombstone", "depends on other rows"},
	{"restores the version's row", "an unstable Tombstone", "RestoreRow changes"},
	{"Grows is wrong", "a broken promise of Saver", `Grows("free")`},
	{"refusals pile up", "a broken promise of Saver", "each time"},
	{"Tells is wrong", "a broken promise of Saver", "2000 bytes"},
	{"old slice", "a slice of the rows used too late", `differs is "previous"`},
	{"returns Op", "a result that aliases its input", "Call.Op"},
	{"returns a row", "a result that aliases its input", "from the rows"},
	{"changes a row in place", "misuse of the rows or the call", "changes the slice"},
	{"changes Op", "misuse of the rows or the call", `changes the slice "junk"`},
	{"adds twice", "misuse of the rows or the call", "calls Add"},
	{"writes in a scan", "misuse of the rows or the call", "during a scan"},
	{"long key", "misuse of the rows or the call", "62464 bytes"},
	{"panics", "a panic", "(*booking).Execute"},
}

// mustName requires one failure of a kind, and returns its text.
func mustName(t *testing.T, o sim.CheckOptions, kind, evidence string) string {
	t.Helper()
	var found findings
	sim.CheckWith(&found, o)
	if len(found) != 1 || !strings.HasPrefix(found[0], "sim.Check found "+kind+"\n") || !strings.Contains(found[0], evidence) {
		t.Fatalf("want one failure of the kind %q with %q, got:\n%s", kind, evidence, strings.Join(found, "\n"))
	}
	return found[0]
}

func TestCheckRepeatsOneSeed(t *testing.T) {
	testenv.Slow(t)
	o := bookingOptions("")
	var dues sync.Map // that seed 3 reaches
	o.Invariant = func(rows machine.Rows) error {
		dues.Store(number(rows, "due"), true)
		return nil
	}
	o.Seed, o.Runs = 3, 1
	sim.CheckWith(t, o)
	o.Invariant = func(rows machine.Rows) error {
		if _, known := dues.Load(number(rows, "due")); !known {
			return fmt.Errorf("due at %d", number(rows, "due"))
		}
		return nil
	}
	o.Runs = 2
	first := mustName(t, o, "a broken invariant", "set Seed: 4, Runs: 1 ")
	o.Seed, o.Runs = 4, 1
	mustName(t, o, "a broken invariant", first)
}

func TestCheckNamesPlantedFaults(t *testing.T) {
	testenv.Slow(t)
	for _, f := range plantedFaults {
		t.Run(f.mistake, func(t *testing.T) { mustName(t, bookingOptions(f.mistake), f.kind, f.evidence) })
	}
}

// spy shows a test the calls that a release of booking gets.
type spy struct {
	*booking
	saw func(b *booking, call machine.Call)
}

func (s spy) KeepsAllStateInRows() {}

func (s spy) Execute(rows machine.Rows, call machine.Call) []byte {
	s.saw(s.booking, call)
	return s.booking.Execute(rows, call)
}

// A correct upgrade passes, and no release runs a version that it lacks. The replicas themselves
// reach the new version in some run, which shows in a slot that six instances execute.
func TestCheckUpgrades(t *testing.T) {
	const runs = 2
	switched, answers := 0, 0
	for run := range uint64(runs) {
		seen := map[[2]int]bool{}
		instances, most := map[uint64]map[*booking]bool{}, 0 // under version 2, by slot
		saw := func(b *booking, call machine.Call) {
			seen[[2]int{b.newest, call.MachineVersion}] = true
			if instances[call.Seq] == nil {
				instances[call.Seq] = map[*booking]bool{}
			}
			if call.MachineVersion == 2 {
				instances[call.Seq][b] = true
				most = max(most, len(instances[call.Seq]))
			}
		}
		o := bookingOptions("")
		o.Machine = func() machine.Machine { return spy{&booking{newest: 2}, saw} }
		o.Previous = func() machine.Machine { return spy{&booking{newest: 1}, saw} }
		o.Operation = func(c *sim.Chooser, last sim.Exchange) []byte {
			if string(last.Op) == "get" && !bytes.HasSuffix(last.Result, []byte(" holds")) {
				t.Errorf("client %d got %q for %q", last.Client, last.Result, last.Op)
			}
			if string(last.Result) == "held" {
				answers++
				return []byte("free")
			}
			return []byte([]string{"hold", "get"}[c.Choose(2)])
		}
		o.Seed, o.Runs = 2*run+1, 1
		sim.CheckWith(t, o)
		if seen[[2]int{1, 2}] || !seen[[2]int{1, 1}] || !seen[[2]int{2, 2}] {
			t.Errorf("seed %d: the pairs of release and version were %v", o.Seed, seen)
		}
		if most >= 6 {
			switched++
		}
	}
	if switched < runs/2 || answers == 0 {
		t.Errorf("%d of %d runs have reached version 2, and clients have seen %d holds", switched, runs, answers)
	}
}

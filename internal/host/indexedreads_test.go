package host

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// indexedReader asks a lone replica of the store.
type indexedReader struct {
	*lone
	run   func(kv.Op) kv.Result
	nonce uint64
	work  int // that the replica has charged
}

func newIndexedReader(t *testing.T) *indexedReader {
	r := &indexedReader{}
	r.lone, r.run = subscribable(t, func(*lone) {})
	r.host.Plane().OnWork(func(_ auth.PublicKey, units int) { r.work += units })
	return r
}

// send returns the answer, or nil if the read waits. A nil point makes it a plain read.
func (r *indexedReader) send(op kv.Op, point *message.ReadPoint) *message.ReadAnswer {
	r.nonce++
	q := message.Read{Nonce: r.nonce, Full: message.FullFromAll, Keyspace: []byte("space"), Ops: [][]byte{op.Encode()}}
	if point != nil {
		q.Ops = append(q.Ops, point.Encode())
	}
	r.reads = nil
	r.round(q.Frame(r.cfg))
	if len(r.reads) == 0 {
		return nil
	}
	return r.reads[0]
}

func (r *indexedReader) rangeIn(a *message.ReadAnswer) kv.RangeReply {
	r.t.Helper()
	result, err := kv.DecodeResult(a.Items[0].Result)
	if err != nil || result.Code != kv.CodeOK {
		r.t.Fatalf("the answer has kind %d and code %v: %v", a.Items[0].Kind, result.Code, err)
	}
	return result.Reply.(kv.RangeReply)
}

func (r *indexedReader) slot() message.Seq { return message.Seq(r.host.state.Seq) }

func (r *indexedReader) fill(keys int) {
	for first := 0; first < keys; first += 100 {
		var txn kv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: numberedKey(first + i)})
		}
		r.run(txn)
	}
}

func numberedKey(i int) []byte { return fmt.Appendf(nil, "k%05d", i) }

var numberedKeys = kv.Prefix([]byte("k"))

// Whatever has happened since, and whatever counts the replica remembers [I8].
func TestIndexedReadsEqualThePlainReadsOfTheirSlot(t *testing.T) {
	r, random := newIndexedReader(t), rand.New(rand.NewPCG(1, 2))
	r.fill(100)
	some := kv.Interval{Key: numberedKey(20), End: numberedKey(90)}
	ops := []kv.Op{kv.Range{Interval: numberedKeys, Limit: 3, Part: true}, kv.Range{Interval: some, CountOnly: true}, kv.Range{Interval: some, Limit: 500},
		kv.Range{Interval: some, Limit: 2, MinMod: 9}, kv.Range{Interval: some, Limit: 2, Descending: true}, kv.Range{Interval: kv.Key(numberedKey(0))},
		kv.Txn{Compares: []kv.Compare{kv.Absent(numberedKey(0))}, Then: []kv.Op{kv.Range{Interval: some, Limit: 1}}}}
	type key struct {
		slot message.Seq
		op   int
	}
	want, past := map[key]message.ReadItem{}, 0
	for range 300 {
		switch at := random.IntN(2) * random.IntN(120); random.IntN(20) {
		case 0:
			r.run(kv.Compact{Revision: int64(r.host.reader.Version([]byte("space")))})
		case 1, 2, 3:
			r.run(kv.DeleteRange{Interval: kv.Interval{Key: numberedKey(at), End: numberedKey(at + 2)}})
		default:
			r.run(kv.Put{Key: numberedKey(at), Value: make([]byte, random.IntN(600))})
		}
		for i, op := range ops {
			plain := r.send(op, nil)
			want[key{plain.Seq, i}] = plain.Items[0]
			a := r.send(op, &message.ReadPoint{Slot: r.slot() - min(r.slot(), message.Seq(random.IntN(4))), Long: random.IntN(2) == 0})
			slot, _ := a.SlotRead()
			if w, known := want[key{slot, i}]; known && (a.Items[0].Version != w.Version || !bytes.Equal(a.Items[0].Result, w.Result)) {
				t.Fatalf("%+v after slot %d of %d:\n got %+v\nwant %+v", op, slot, a.Seq, a.Items[0], w)
			} else if known && slot < a.Seq {
				past++
			}
		}
	}
	if past < 1000 {
		t.Errorf("only %d reads were of the past", past)
	}
}

func TestARangeIsCountedOnce(t *testing.T) {
	r := newIndexedReader(t)
	r.fill(5000)
	op := kv.Range{Interval: numberedKeys, Limit: 10, Part: true}
	if kind := r.send(op, &message.ReadPoint{}).Items[0].Kind; kind != message.ReadRefused {
		t.Fatalf("the loop answers a long read with kind %d", kind)
	}
	r.work = 0
	if count := r.rangeIn(r.send(op, &message.ReadPoint{Long: true})).Count; count != 5000 || r.work < 4000 {
		t.Fatalf("%d keys for %d units of work", count, r.work)
	}
	r.run(kv.Put{Key: numberedKey(7000)})
	r.work = 0
	if count := r.rangeIn(r.send(op, &message.ReadPoint{})).Count; count != 5001 || r.work != 0 {
		t.Fatalf("%d keys for %d units of work", count, r.work)
	}
	r.run(kv.DeleteRange{Interval: kv.Interval{Key: numberedKey(0), End: numberedKey(4500)}}) // its tombstones follow later
	if count := r.rangeIn(r.send(op, &message.ReadPoint{Long: true})).Count; count != 501 {
		t.Fatalf("%d keys after a large delete", count)
	}
}

func TestManyLargeValuesAreReadOnlyInAWorker(t *testing.T) {
	r := newIndexedReader(t)
	var gets kv.Txn
	for i := range 8 {
		r.run(kv.Put{Key: numberedKey(i), Value: make([]byte, 200<<10)})
		gets.Then = append(gets.Then, kv.Range{Interval: kv.Key(numberedKey(i))})
	}
	for _, op := range []kv.Op{kv.Range{Interval: numberedKeys, Limit: 20}, kv.Range{Interval: numberedKeys, SortBy: kv.TargetMod}, gets} {
		r.work = 0
		if kind := r.send(op, &message.ReadPoint{}).Items[0].Kind; kind != message.ReadRefused || r.work > 4000 {
			t.Errorf("%+v: the loop answers with kind %d, for %d units of work", op, kind, r.work)
		}
		if long := r.send(op, &message.ReadPoint{Long: true}).Items[0]; !bytes.Equal(long.Result, r.send(op, nil).Items[0].Result) {
			t.Errorf("%+v: a worker answers with kind %d and %d bytes", op, long.Kind, len(long.Result))
		}
	}
	if kind := r.send(kv.Txn{Then: gets.Then[:1]}, &message.ReadPoint{}).Items[0].Kind; kind != message.ReadRows {
		t.Errorf("the loop answers a read of one value with kind %d", kind)
	}
}

// Replicas that have executed more writes must end a page at the same key.
func TestLaterWritesDoNotMoveTheEndOfAPage(t *testing.T) {
	r := newIndexedReader(t)
	r.fill(16_500)
	op := kv.Range{Interval: numberedKeys, CountOnly: true, Part: true, Revision: int64(r.host.reader.Version([]byte("space")))}
	before := r.rangeIn(r.send(op, &message.ReadPoint{Long: true}))
	r.fill(100)
	if after := r.rangeIn(r.send(op, &message.ReadPoint{Long: true})); !reflect.DeepEqual(before, after) || !bytes.Equal(after.Rest, numberedKey(int(after.Count))) {
		t.Errorf("the page is %+v, and then %+v", before, after)
	}
}

func TestAReadWaitsBrieflyForItsSlot(t *testing.T) {
	r := newIndexedReader(t)
	r.fill(100)
	op := kv.Range{Interval: numberedKeys, CountOnly: true}
	if r.send(op, &message.ReadPoint{Slot: r.slot() + 1}) != nil {
		t.Fatal("a read is answered before its slot")
	}
	r.run(kv.Put{Key: numberedKey(200)})
	if len(r.reads) != 1 || r.rangeIn(r.reads[0]).Count != 101 {
		t.Fatalf("%d answers after the slot", len(r.reads))
	}
	r.send(op, &message.ReadPoint{Slot: 1 << 60})
	for range slotWait {
		if !r.host.Wakes() {
			t.Fatal("the replica wants no tick while a read waits")
		}
		r.round()
	}
	if slot, _ := r.reads[0].SlotRead(); slot != r.slot() {
		t.Errorf("the answer is of slot %d, and the replica is at %d", slot, r.slot())
	}
}

// However many reads a client sends and never collects, only those that run have a view [I7].
func TestLongReadsHoldNoWriteAndFewViews(t *testing.T) {
	r := newIndexedReader(t)
	var jobs []func()
	r.host.Plane().SetReadWorkers(2, func(work, done func()) { jobs = append(jobs, func() { work(); done() }) })
	r.fill(100)
	turnedAway := 0
	for range 800 {
		if a := r.send(kv.Range{Interval: numberedKeys}, &message.ReadPoint{Long: true}); a != nil && len(a.Items) == 0 {
			turnedAway++
		}
	}
	if len(jobs) != 2 || turnedAway == 0 || r.host.reads.queue.bytes.Total() > loneReadBytes {
		t.Fatalf("%d reads run, %d were turned away, and %d bytes wait", len(jobs), turnedAway, r.host.reads.queue.bytes.Total())
	}
	r.run(kv.DeleteRange{Interval: numberedKeys})
	for range workerWait {
		r.round()
	}
	r.reads = nil
	jobs[1]()
	jobs[0]()
	if len(jobs) != 2 || len(r.reads) != 2 || len(r.host.reads.running) != 0 || r.host.reads.queue.bytes.Total() != 0 {
		t.Fatalf("%d reads have run, %d are answered, and %d bytes wait", len(jobs), len(r.reads), r.host.reads.queue.bytes.Total())
	}
	if got := len(r.rangeIn(r.reads[0]).KVs); got != 100 {
		t.Errorf("a read that began before the delete sees %d keys", got)
	}
}

func TestClientsTakeTurnsAtTheWorkers(t *testing.T) {
	var queue readQueue
	add := func(client byte, nonce uint64) bool {
		return queue.add(queuedRead{Reading: pbft.Reading{Client: auth.PublicKey{client}, Read: &message.Read{Nonce: nonce}}})
	}
	for client := range byte(5) {
		for nonce := range uint64(300) {
			add(client, nonce)
		}
	}
	if !add(5, 0) {
		t.Fatal("five clients keep a sixth out")
	}
	add(5, 0) // a retransmission
	var served []byte
	for range 11 {
		q, _ := queue.next(func(*queuedRead) bool { return true })
		served = append(served, q.Client[0])
	}
	if want := []byte{0, 1, 2, 3, 4, 5, 0, 1, 2, 3, 0}; !slices.Equal(served, want) {
		t.Errorf("the turns are %v, want %v", served, want)
	}
}

// Its Read may have access rules of its own, and need not be safe for concurrent use.
func TestACustomMachineAnswersAnIndexedReadInTheLoop(t *testing.T) {
	l := newLone(t)
	l.machine = peeker{}
	l.open(false)
	l.host.Plane().SetReadWorkers(2, func(_, _ func()) { t.Error("a worker was started") })
	l.done(l.request(1, 1, 0, "abc"), "abc")
	q := message.Read{Keyspace: []byte("space"), Ops: [][]byte{[]byte("get"), message.ReadPoint{Long: true}.Encode()}}
	l.round(q.Frame(l.cfg))
	if _, indexed := l.reads[0].SlotRead(); indexed || l.reads[0].Items[0].Digest != message.ResultDigest([]byte("abc")) {
		t.Errorf("the answer is %+v", l.reads[0])
	}
}

func TestTheLoopAuditsWhatAWorkerHasRead(t *testing.T) {
	r, audit := newIndexedReader(t), &auditTrail{}
	var work, done func()
	r.host.Plane().SetReadWorkers(1, func(w, d func()) { work, done = w, d })
	r.fill(100)
	r.host.exec.Audit = audit
	r.send(kv.Range{Interval: numberedKeys}, &message.ReadPoint{Long: true})
	work()
	byWorker := audit.reads
	done()
	if byWorker != 0 || audit.reads != 1 {
		t.Errorf("the audit log has %d reads, %d of them from the worker's goroutine", audit.reads, byWorker)
	}
}

// The rows may be half of one state and half of another.
func TestAWaitingReadGetsNoViewDuringAStateTransfer(t *testing.T) {
	for name, begin := range map[string]func(*Host){
		"wanted":  func(h *Host) { h.stateSync.wanted = &message.Stable{} },
		"partial": func(h *Host) { h.state.Partial = true },
	} {
		r := newIndexedReader(t)
		var jobs []func()
		r.host.Plane().SetReadWorkers(1, func(work, done func()) { jobs = append(jobs, func() { work(); done() }) })
		r.fill(100)
		for range 2 {
			r.send(kv.Range{Interval: numberedKeys}, &message.ReadPoint{Long: true})
		}
		begin(r.host)
		jobs[0]()
		if len(jobs) != 1 || !r.host.reads.queue.empty() {
			t.Errorf("%s: %d reads have started, and %d bytes wait", name, len(jobs), r.host.reads.queue.bytes.Total())
		}
	}
}

func TestAReadThatFindsTheRoundUsedUpIsMarkedBusy(t *testing.T) {
	r := newIndexedReader(t)
	r.fill(2500)
	count := kv.Range{Interval: numberedKeys, CountOnly: true}.Encode()
	ask := func(nonce uint64, ops ...[]byte) *wire.Frame {
		return (&message.Read{Nonce: nonce, Keyspace: []byte("space"), Ops: ops}).Frame(r.cfg)
	}
	counts := append(slices.Repeat([][]byte{count}, 63), message.ReadPoint{}.Encode())
	r.reads = nil
	r.round(ask(1, counts...), ask(2, counts...), ask(3, counts...), ask(4, counts...), ask(5, count))
	if len(r.reads) != 5 {
		t.Fatalf("%d answers", len(r.reads))
	}
	first, last, plain := r.reads[0].Items[0], r.reads[3].Items[62], r.reads[4].Items[0]
	if first.Kind != message.ReadRefused || !last.IsBusy() || plain.Kind != message.ReadRetry || plain.IsBusy() {
		t.Errorf("the first count gets %+v, the last %+v, and a plain one %+v", first, last, plain)
	}
}

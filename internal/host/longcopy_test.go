package host

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/shape"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// longCopy simulates a copy that takes hours. The learner, its store, and the sources'
// serving, pins and trees are real. There is no consensus: all sources serve one state, which changes at each step.
// A slow link delivers only the first few items of each answer, so that a small state takes as long as a large one.
type longCopy struct {
	t      *testing.T
	random *rand.Rand
	group  *member
	now    message.Ticks

	state   *localState
	sources []*serving
	liar    int
	stable  *message.Stable
	writes  int // since the copy began

	disk    *storage.CrashFS
	store   *storage.PebbleRows
	learner *Learner
	boots   uint64
	spent   TransferStats // by its earlier processes
	answers []*wire.Frame
}

const (
	longCopyRows = 12_000
	longCopyStep = 12_000  // ticks
	longCopyLink = 8 << 10 // bytes after which a step has no further round trip
	ticksPerHour = 360_000
)

func newLongCopy(t *testing.T, seed uint64) *longCopy {
	random := rand.New(rand.NewPCG(seed, 1))
	c := &longCopy{t: t, random: random, group: newMember(t), liar: random.IntN(4), disk: storage.NewCrashFS(rand.New(rand.NewPCG(seed, 2)).IntN)}
	o := &Options{Config: c.group.cfg, Store: storage.NewMemRows()}
	c.state = newLocalState(o)
	c.check(c.state.open(o, 0))
	c.state.checkpoints.retainable = func() int64 { return 100 << 30 }
	for id := range c.group.cfg.Members {
		c.sources = append(c.sources, &serving{at: &endpoint{cfg: c.group.cfg, self: id, outbox: c}, state: c.state, sync: &stateSync{}, copies: new(flow.Copies)})
	}
	for i := range longCopyRows {
		c.state.Rows.Write(engine.Set, longCopyKey(i), make([]byte, 20))
	}
	c.certify(true)
	c.startLearner()
	return c
}

func longCopyKey(i int) []byte {
	return binary.BigEndian.AppendUint16([]byte{engine.SpaceRows, byte(i % 3), 0}, uint16(i))
}

func (c *longCopy) check(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *longCopy) certify(boundary bool) {
	s := c.state
	s.Seq++
	s.checkpoints.stable = message.Seq(s.Seq)
	c.stable = &message.Stable{Checkpoint: message.Checkpoint{Seq: message.Seq(s.Seq), Root: s.checkpoint(boundary).root}}
	s.Rows.SaveUpTo(s.Seq)
	s.checkpoints.retire(c.now)
}

// write often gives one of a few keys a value that it had before, which no comparison of two trees would notice.
func (c *longCopy) write() {
	for _, i := range []int{c.random.IntN(longCopyRows), c.random.IntN(13) * 1000} {
		c.writes++
		if value := c.random.IntN(3); value == 2 {
			c.state.Rows.Write(engine.Delete, longCopyKey(i), nil)
		} else {
			c.state.Rows.Write(engine.Set, longCopyKey(i), bytes.Repeat([]byte{byte(value)}, 20))
		}
	}
	c.certify(c.random.IntN(4) == 0)
}

func (c *longCopy) startLearner() {
	var err error
	c.store, err = storage.OpenPebble(c.disk, "rows", storage.PebbleOptions{MemTableBytes: 1 << 20, CacheBytes: 16 << 20})
	c.check(err)
	c.boots++
	c.learner, err = OpenLearner(Options{Config: c.group.cfg, Store: c.store, Outbox: c, Signer: c.group.signers[0], Journal: 64 << 10}, c.boots)
	c.check(err)
}

// stopLearner loses whatever was not flushed.
func (c *longCopy) stopLearner() {
	s := c.learner.Transfers()
	c.spent.Nodes, c.spent.Rows, c.spent.Looked = c.spent.Nodes+s.Nodes, c.spent.Rows+s.Rows, c.spent.Looked+s.Looked
	c.learner.Close()
	c.check(c.store.Close())
}

// ToReplica takes the learner's fetches.
func (c *longCopy) ToReplica(id int, f *wire.Frame) {
	m, err := message.Decode(c.group.cfg, f)
	c.check(err)
	q, _ := m.StateFetch()
	passing := 24
	if q.Part == message.StateNodes {
		passing = 2
	}
	q.Items = q.Items[:min(len(q.Items), passing)]
	c.sources[id].queueFetch(fetch{learnerSeat, c.group.cfg, q, &auth.PublicKey{}})
}

// ToClient takes the sources' answers. The liar withholds some, denies that it has the state, or forges an item.
func (c *longCopy) ToClient(_ auth.PublicKey, f *wire.Frame) {
	if int(f.Author) == c.liar {
		m, err := message.Decode(c.group.cfg, f)
		c.check(err)
		b, _ := m.StateBlob()
		switch lie := c.random.IntN(10); {
		case lie < 3:
			return
		case lie < 6:
			b.Held, b.Items = false, nil
		case lie == 6 && len(b.Items) > 0:
			b.Items[len(b.Items)-1] = []byte("forged")
		}
		f = b.Frame(c.group.cfg, c.liar)
	}
	c.answers = append(c.answers, f)
}

// deliver passes about so many bytes of answers to the learner.
func (c *longCopy) deliver(room int) {
	for room > 0 && len(c.answers) > 0 { // one round trip
		answers := c.answers
		c.answers = nil
		for _, f := range answers {
			room -= len(f.Raw())
			c.learner.Receive(int(f.Author), f)
		}
	}
	if c.learner.NeedsFlush() || c.random.IntN(5) == 0 { // as when a memtable is full
		seq, err := c.store.Flush()
		c.check(err)
		c.learner.Flushed(seq)
	}
}

func (c *longCopy) step() {
	c.deliver(longCopyLink)
	c.now += longCopyStep
	for _, s := range c.sources {
		s.at.now = c.now
	}
	c.write()
	c.check(cmp.Or(c.learner.Err(), c.state.Err()))
}

// disturb restarts the learner, or the sources, which then forget their pins.
func (c *longCopy) disturb() {
	switch c.random.IntN(30) {
	case 0:
		c.stopLearner()
		c.startLearner()
	case 1:
		for _, point := range c.state.checkpoints.points {
			point.by = 0
		}
		for _, s := range c.sources {
			s.reset()
		}
		c.state.checkpoints.retire(c.now)
	}
}

func (c *longCopy) run() {
	const recent = 20 // steps
	for held := message.Seq(0); held == 0 || held+recent < c.stable.Seq; held = c.learner.Held().Seq {
		if c.now > 24*ticksPerHour {
			c.t.Fatalf("the copy has not finished in a day, with %d starts; it holds slot %d of %d", c.boots, held, c.stable.Seq)
		}
		c.disturb()
		c.learner.Fetch(c.stable)
		c.learner.Tick(c.now)
		c.step()
	}
	c.check(c.learner.state.Rows.Verify())
	if root := c.learner.state.checkpoint(false).root; root != c.learner.Held().Root {
		c.t.Error("the learner has another state than the certified one")
	}
	c.stopLearner()
}

// Each round of writes dirties most leaves, so the learner fetches the trees again and again.
func TestLearnerThatNeverCatchesUpFillsNoDisk(t *testing.T) {
	c := newLongCopy(t, 1)
	var first, last int64
	for range 16 {
		for range 300 {
			c.state.Rows.Write(engine.Set, longCopyKey(c.random.IntN(longCopyRows)), binary.BigEndian.AppendUint64(nil, c.random.Uint64()))
		}
		c.certify(true)
		for c.learner.Fetch(c.stable); c.learner.Fetching(); {
			c.now++
			for _, s := range c.sources {
				s.at.now = c.now
			}
			c.learner.Tick(c.now)
			c.deliver(1 << 30)
		}
		last = c.treeBytes()
		first = cmp.Or(first, last)
	}
	if last > 5*first {
		t.Errorf("the trees of one state take %d bytes, and the learner keeps %d", first, last)
	}
	c.stopLearner()
}

// A backup's second pass opens its working copy again, and holds transactions back until it has fetched the differences.
func TestFirstTransferDoesNotWaitForCleaning(t *testing.T) {
	c := newLongCopy(t, 1)
	defer c.stopLearner()
	c.liar = -1
	c.pass(1, func() {})
	c.stopLearner()
	c.startLearner()
	if !c.learner.state.Rows.NeedsCleaningBetweenImports() {
		t.Fatal("the copy needs no cleaning")
	}
	c.write()
	c.learner.Fetch(c.stable)
	c.learner.Tick(c.now)
	if started := c.learner.Transfers().Started; started != 1 || !c.learner.state.Rows.NeedsCleaningBetweenImports() {
		t.Errorf("the learner has cleaned its trees first, and started %d transfers", started)
	}
}

// A checkpoint keeps the files of its trees on the disk, so cleaning would free nothing while one is held.
func TestCleaningBetweenTransfersReleasesTheCheckpoints(t *testing.T) {
	c := newLongCopy(t, 1)
	defer c.stopLearner()
	c.liar = -1
	c.pass(1, func() {})
	c.learner.state.checkpoint(false)
	c.write()
	c.learner.Fetch(c.stable)
	c.learner.Tick(c.now)
	if started, held := c.learner.Transfers().Started, len(c.learner.state.checkpoints.points); started != 1 || held != 0 {
		t.Errorf("the learner has started %d transfers, and holds %d checkpoints while it cleans", started, held)
	}
}

func (c *longCopy) treeBytes() (size int64) {
	names, err := c.disk.List("rows")
	c.check(err)
	for _, name := range names {
		if file, err := c.disk.Stat("rows/" + name); err == nil && strings.HasSuffix(name, ".tree") {
			size += file.Size()
		}
	}
	return size
}

// TestLongCopy runs SIM_RUNS seeds from SIM_SEED on.
func TestLongCopy(t *testing.T) {
	first, _ := strconv.ParseUint(os.Getenv("SIM_SEED"), 10, 64)
	runs, _ := strconv.ParseUint(os.Getenv("SIM_RUNS"), 10, 64)
	for i := range cmp.Or(runs, testenv.Runs(8)) {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			c := newLongCopy(t, first+i)
			c.run()
			const leaves = longCopyRows / shape.MaxEntries
			t.Logf("%.1f hours, %d starts, %d writes: %d nodes and %d rows fetched, %d rows compared", float64(c.now)/ticksPerHour, c.boots, c.writes, c.spent.Nodes, c.spent.Rows, c.spent.Looked)
			if c.now < 2*ticksPerHour {
				t.Error("the copy is too short to show anything")
			}
			if int(c.spent.Nodes) > 3*leaves+c.writes || int(c.spent.Rows+c.spent.Looked) > 3*longCopyRows+c.writes {
				t.Error("that is more than three times the state, plus the changes")
			}
		})
	}
}

package flow

// WritePacer admits requests at the rate at which a replica's checkpoints are saved.
//
// A write executes in memory. Its real cost comes later, when a checkpoint hashes and saves it, and
// in a large store that is several times slower. Without a limit, checkpoints would queue up until the
// log is full, and all writes would stop for seconds. The pacer measures work in bytes of requests and
// of written rows, and takes these steps in each round:
//
//  1. It estimates the capacity: the work of recent checkpoints, over the time that each was the oldest
//     unsaved one. A checkpoint is saved only when a quorum has signed it, so that includes the quorum's speed.
//  2. It estimates the backlog: all unsaved work, less what the oldest checkpoint should have finished by now.
//  3. It fills a token bucket at capacity × target / backlog, where the target is the work of targetTicks.
//     If checkpoints are slow on average, the rate is at least a quarter of the capacity.
//     It limits nothing while checkpoints are quick, the backlog is below twice MaxTarget, and nobody was refused lately.
//
// For example, checkpoints of 20 MB take 2 s each, so the capacity is 10 MB/s and the target is 18 MB.
// With a backlog of 36 MB the pacer admits 5 MB/s, and the rate rises smoothly as the backlog shrinks.
//
// Small and large requests wait in separate queues, each in order of arrival. Each queue has a reserved
// part of the rate, so light writers pass a bulk load, and neither can be starved by work that was ordered anyway.
type WritePacer struct {
	// MaxTarget bounds the target in bytes, and so the memory and the WAL that a fast store needs.
	MaxTarget int64

	now     uint64
	active  int64     // work since the last checkpoint
	unsaved []unsaved // oldest first; the log bounds them
	elapsed int64     // ticks for which the first of them has been worked on

	work, ticks int64  // of a recent checkpoint, as moving averages
	busyAt      uint64 // when a slot last executed, or a checkpoint was worked on

	rate         int64 // bytes a tick; 0: there is no limit
	tokens       int64
	limitedUntil uint64        // see holdTicks
	queues       [2]writeQueue // of small requests, and of large ones
}

type unsaved struct {
	seq  uint64
	work int64
}

type writeQueue struct {
	reserved int64 // tokens, for which only the bytes of this queue's requests count
	blocked  bool  // a request has been refused since the last Rewind
}

const (
	// targetTicks is a little less than the time between two checkpoints of a busy group. The
	// worker then has some idle time, in which the slowest replica catches up.
	targetTicks = 180
	// slowTicks is the time of a checkpoint from which writes are paced. Quicker ones cannot queue up for long.
	slowTicks = 50
	// holdTicks is how long pacing goes on after a refusal. Checkpoints may be quick only because of it.
	holdTicks = 1000
	// forgetTicks is the idle time after which the estimate is dropped. Under a light load, newer checkpoints replace it about as soon.
	forgetTicks = 1000
	// longestSample keeps one checkpoint that has waited through an outage from outweighing many later ones.
	longestSample = 400
	// checkpointWork stands for the syncs and round trips that even an empty checkpoint takes.
	checkpointWork = 64 << 10
	// sampleFactor is how much larger a checkpoint may be than the recent ones, for those to predict its time.
	sampleFactor = 8
	// leastShare is the part of a measured capacity that writers keep. Stopping them would shrink a backlog only a third faster.
	leastShare = 4
	// minWriteRate, in bytes a tick, keeps writes going however slow the last checkpoints were.
	minWriteRate = 1 << 10

	// smallRequest is the size up to which clients, too, let a request pass larger ones.
	smallRequest = 4 << 10
	// A queue's reserved rate is one part in so many, which comes to about half of the work: the smallest puts
	// cause 20 times their size, and bulk writes two to four times.
	smallShare, largeShare = 32, 8
	// burstTicks lets a replica make up for a round that has lasted several ticks.
	burstTicks = 5
	// maxDebtTicks bounds the wait after work that the pacer had no say in, or after a very large request.
	maxDebtTicks = 100
)

// Executed adds a slot to the backlog. Its requests were charged when they were admitted.
func (p *WritePacer) Executed(requestBytes, writtenBytes int) {
	p.active += int64(requestBytes + writtenBytes)
	p.tokens -= int64(writtenBytes)
	p.busyAt = p.now
}

// Checkpoint says that the work up to a slot is being hashed.
func (p *WritePacer) Checkpoint(seq uint64) {
	p.unsaved, p.active = append(p.unsaved, unsaved{seq, p.active}), 0
}

// Newest returns the slot of the newest unsaved checkpoint, or 0.
func (p *WritePacer) Newest() uint64 {
	if len(p.unsaved) == 0 {
		return 0
	}
	return p.unsaved[len(p.unsaved)-1].seq
}

// Advance moves the clock. saved is the last slot in the store. working says that since the last
// call the replica has been hashing, saving or waiting for a quorum of checkpoints.
func (p *WritePacer) Advance(now, saved uint64, working bool) {
	if p.now == 0 { // the time before the first round is not that of a checkpoint
		p.now = now
	}
	passed := int64(max(now, p.now) - p.now)
	p.now += uint64(passed)
	if working && len(p.unsaved) > 0 {
		p.elapsed, p.busyAt = p.elapsed+passed, p.now
	} else if p.now > p.busyAt+forgetTicks {
		p.work, p.ticks, p.elapsed = 0, 0, 0
	}
	p.noteSaved(saved)
	unlimited := p.rate == 0
	p.rate = p.allowedRate()
	if unlimited { // a limit begins with a full bucket
		p.tokens = burstTicks * p.rate
	}
	passed = min(passed, longestSample)
	p.tokens = min(max(p.tokens, -maxDebtTicks*p.rate)+passed*p.rate, burstTicks*p.rate)
	for i, share := range [...]int64{smallShare, largeShare} {
		q, rate := &p.queues[i], p.rate/share
		q.reserved = min(max(q.reserved, -maxDebtTicks*rate)+passed*rate, burstTicks*rate)
	}
}

// noteSaved learns from the checkpoints up to a slot.
func (p *WritePacer) noteSaved(saved uint64) {
	for ; len(p.unsaved) > 0 && p.unsaved[0].seq <= saved; p.unsaved = p.unsaved[1:] {
		work, ticks := p.unsaved[0].work+checkpointWork, max(p.elapsed, 1)
		if p.unsaved[0].work < checkpointWork { // it has waited for syncs or through an outage, and not for the store
			ticks = min(ticks, slowTicks-1)
		}
		if ticks > longestSample {
			work, ticks = work*longestSample/ticks, longestSample
		}
		p.work, p.ticks, p.elapsed = (3*p.work+work)/4, max((3*p.ticks+ticks)/4, 1), 0
	}
}

// Backlog returns the work that is executed and not saved, in bytes.
func (p *WritePacer) Backlog() int64 {
	sum := p.active
	for _, c := range p.unsaved {
		sum += c.work
	}
	return sum
}

func (p *WritePacer) allowedRate() int64 {
	backlog := p.Backlog()
	quick := max(p.ticks, p.elapsed) < slowTicks && backlog < 2*p.MaxTarget
	if quick && p.now >= p.limitedUntil {
		return 0
	}
	var oldest int64
	if len(p.unsaved) > 0 {
		oldest = p.unsaved[0].work
	}
	// A checkpoint that is overdue lowers the estimate at once. After quick ones, as at the start of a load, nothing says when it will
	// end, so it is taken to need twice its delay more. After slow ones, that would stall writers at every step of cleaning.
	expected, measured := p.elapsed, p.ticks >= slowTicks
	if !measured {
		expected += 2 * max(p.elapsed-p.ticks, 0)
	}
	capacity := (p.work + oldest + checkpointWork) / max(p.ticks+expected, 1)
	// Checkpoints that were quick and far smaller took the time of their syncs, which says nothing about this one.
	if measured || (p.ticks > 0 && oldest <= sampleFactor*p.work) {
		capacity = min(capacity, p.work/p.ticks)
	}
	backlog -= min(capacity*p.elapsed, oldest)
	if backlog < checkpointWork {
		return 0
	}
	rate := capacity * min(capacity*targetTicks, p.MaxTarget) / backlog
	if measured {
		rate = max(rate, capacity/leastShare)
	}
	return max(rate, minWriteRate)
}

// Waited returns for how many ticks the oldest unsaved checkpoint has been worked on, or 0 while nothing is limited.
func (p *WritePacer) Waited() int64 {
	if p.rate == 0 {
		return 0
	}
	return p.elapsed
}

// Open reports whether the bucket has a token.
func (p *WritePacer) Open() bool { return p.rate == 0 || p.tokens > 0 }

// Admit reports whether a request of some bytes may begin, and charges it if so. A request
// that is forced always may. After a refusal, the same queue admits nothing until Rewind.
func (p *WritePacer) Admit(size int, force bool) bool {
	q := &p.queues[0]
	if size > smallRequest {
		q = &p.queues[1]
	}
	switch {
	case force:
	case q.blocked:
		return false
	case p.Open():
	case q.reserved > 0:
		q.reserved -= int64(size)
	default:
		q.blocked, p.limitedUntil = true, p.now+holdTicks
		return false
	}
	p.tokens -= int64(size)
	return true
}

// Rewind precedes a pass in which the caller offers all waiting requests again, oldest first.
func (p *WritePacer) Rewind() { p.queues[0].blocked, p.queues[1].blocked = false, false }

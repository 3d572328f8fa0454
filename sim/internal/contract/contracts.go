package contract

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/machine"
)

const (
	keptReads = 8

	// Saver allows "a few bytes". One operation may also leave a history of the rows that it has read.
	fewBytes      = 64
	bookkeeping   = 256
	saverRepeats  = 16
	shortAnswer   = 1 << 10
	expirySteps   = 1000 // that one deadline may take, and two more for each row
	expiryAdvance = 3    // deadlines that are followed after an Expire
)

// checkRead compares an executed operation with what Read and MayProve say of it.
func (r *Reference) checkRead(executed record) {
	call := unordered(executed.step.call)
	rec := r.do(read, executed.before, call)
	if !rec.present {
		return
	}
	if empty := r.do(read, nil, call); empty.ok != rec.ok && !r.Lenient {
		r.fail(readUnsteady, "%s returns ok %t, but %t for an empty keyspace.", rec.step, rec.ok, empty.ok)
	}
	r.do(mayProve, executed.before, call)
	if !rec.ok {
		return
	}
	if executed.changed() && !r.Lenient {
		r.fail(readDiffers, "%s says that the operation only reads, but Execute writes the row %s.", rec.step, quote(executed.writes[0].key))
	}
	if !sameButForVersion(rec.result, executed.result, rec.number) {
		x, y := quoteBoth(rec.result, executed.result)
		r.fail(readDiffers, "%s has another result than Execute on the same rows:\n    Read: %s\n    Execute: %s", rec.step, x, y)
	}
	if r.Lenient {
		return // and r.reads stays empty, so the version need not rise
	}
	if v := r.versionOf(executed.before, call); v != rec.number {
		r.fail(wrongVersion, "%s returns the version %d, but Version returns %d.", rec.step, rec.number, v)
	}
	r.reads = append(slices.DeleteFunc(r.reads, func(c machine.Call) bool { return bytes.Equal(c.Op, call.Op) }), call)
	r.reads = r.reads[max(0, len(r.reads)-keptReads):]
}

// sameButForVersion compares the results of Read and Execute. Only the latter may contain the
// version, as that of kv.Machine does; Read then has a zero or nothing in its place.
func sameButForVersion(read, executed []byte, version uint64) bool {
	if bytes.Equal(read, executed) {
		return true
	}
	decimal := func(b []byte, v uint64) []byte { return strconv.AppendUint(b, v, 10) }
	for _, encode := range []func([]byte, uint64) []byte{binary.BigEndian.AppendUint64, binary.LittleEndian.AppendUint64, binary.AppendUvarint, decimal} {
		field, zero := encode(nil, version), encode(nil, 0)
		for i := 0; i <= len(read) && i < len(executed) && (i == 0 || read[i-1] == executed[i-1]); i++ {
			rest, found := bytes.CutPrefix(executed[i:], field)
			if found && i+len(rest) > 0 && (bytes.Equal(read[i:], rest) || bytes.HasPrefix(read[i:], zero) && bytes.Equal(read[i+len(zero):], rest)) {
				return true
			}
		}
	}
	return false
}

// versionOf is 0 unless the machine is a Reader.
func (r *Reference) versionOf(rows table, call machine.Call) uint64 {
	return r.do(version, rows, bare(call)).number
}

// checkChange checks the version and the invariant after a step that may have written.
func (r *Reference) checkChange(rec record) {
	if !rec.changed() {
		return
	}
	call := rec.step.call
	before, after := r.versionOf(rec.before, call), r.versionOf(rec.after, call)
	if after < before {
		r.fail(wrongVersion, "%s lowers the version from %d to %d.", rec.step, before, after)
	}
	for i := 0; i < len(r.reads) && after == before; i++ {
		asked := r.reads[i]
		asked.Protocol, asked.MachineVersion = call.Protocol, call.MachineVersion
		if a, b := r.do(read, rec.before, asked), r.do(read, rec.after, asked); !bytes.Equal(a.result, b.result) {
			x, y := quoteBoth(a.result, b.result)
			r.fail(wrongVersion, "%s leaves the version at %d, but changes the result of %s:\n    before: %s\n    after: %s", rec.step, after, a.step, x, y)
		}
	}
	r.checkLog(rec)
	r.checkInvariant(rec)
}

// checkLog checks that a Publisher has the version of its event log, once that is in force.
func (r *Reference) checkLog(rec record) {
	if m, ok := r.main.(machine.Publisher); ok && r.do(eventLog, nil, bare(rec.step.call)).ok {
		rows := &guard{store: &draft{table: rec.after}, step: rec.step}
		if own, log := r.versionOf(rec.after, rec.step.call), m.EventLog().Version(rows); own != log {
			r.fail(wrongVersion, "After %s, Version returns %d, but the Version of the EventLog returns %d.", rec.step, own, log)
		}
	}
}

func (r *Reference) checkInvariant(rec record) {
	if r.Invariant == nil {
		return
	}
	switch verdict := r.try(r.main, rec.after, &step{holds(r.Invariant), bare(rec.step.call)}, false); {
	case verdict.fault != nil:
		panic(verdict.fault)
	case !verdict.ok:
		r.fail(invariant, "After %s: %s", rec.step, verdict.result)
	}
}

// checkSaver holds Grows and Tells against what an operation has done.
func (r *Reference) checkSaver(rec record) {
	call := rec.step.call
	if said := r.do(tells, nil, unordered(call)); said.present && !said.ok && !r.Lenient && len(rec.result) > shortAnswer+len(call.Op) {
		r.fail(brokenPromise, "%s returns false, but the result has %d bytes.", said.step, len(rec.result))
	}
	said := r.do(grows, nil, unordered(call))
	if !said.present || said.ok || r.Lenient || !rec.changed() {
		return
	}
	if growth := rec.after.size() - rec.before.size(); growth > bookkeeping+2*rec.readBytes {
		r.fail(brokenPromise, "%s returns false, but the operation adds %d bytes to the rows.", said.step, growth)
	}
	again := rec
	for range saverRepeats {
		if again = r.do(execute, again.after, call); again.after.size()-again.before.size() <= fewBytes {
			return
		}
	}
	r.fail(brokenPromise, "%s returns false, but the operation adds more than %d bytes to the rows each time.", said.step, fewBytes)
}

// checkExpiry requires that further steps of Expire get past the deadline. If one does nothing, the
// others come a millisecond later, which allows for a machine that waits until a deadline has passed.
func (r *Reference) checkExpiry(rec record) {
	now, call := rec.step.call.Time, rec.step.call
	deadline := int64(r.do(due, rec.before, bare(call)).number)
	limit, rows := expirySteps+2*len(rec.before), rec.after
	for steps, advances := 0, 0; advances < expiryAdvance; steps++ {
		at := int64(r.do(due, rows, bare(call)).number)
		if at == 0 || at > now {
			return
		}
		if at > deadline {
			deadline, steps, advances = at, 0, advances+1
		}
		next := r.do(expire, rows, call)
		switch {
		case !next.changed() && call.Time == now:
			call.Time++
		case !next.changed():
			r.fail(stuckDeadline, "%s changes no row, and Due still returns %d.", next.step, at)
		case steps >= limit:
			r.fail(stuckDeadline, "Due still returns %d after %d calls of %s.", at, limit, next.step)
		}
		rows = next.after
	}
}

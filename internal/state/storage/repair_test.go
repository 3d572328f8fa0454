package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func repairable(fsys FS) LogOptions {
	o := options(fsys)
	o.Repairable = true
	return o
}

func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(b) // it never fails
	return string(b)
}

// fullBlock is the size of a record that fills a block together with its seal.
const fullBlock = BlockSize - 2*headerSize - sealBytes

// stripedLog returns a log with the stripes of a truncation, a start, a rollover and syncs of
// several shapes. Nothing names its last sync as durable.
func stripedLog(t testing.TB) (fsys *CrashFS, l *Log, want []kept) {
	fsys = NewCrashFS(seeded(1))
	l, _ = mustOpen(t, repairable(fsys), true)
	want = []kept{{l.Next(), noise(5000)}}
	if err := l.Cut([][]byte{[]byte(want[0].record)}); err != nil {
		t.Fatal(err)
	}
	for i, sizes := range [][]int{{0, 8, 300}, {100}, {fullBlock}, {fullBlock + 1}, {BlockSize - headerSize, 9000, 20}, {700, 700}, {30}} {
		if i == 2 {
			l, _ = mustOpen(t, repairable(fsys), false)
		}
		for _, size := range sizes {
			want = append(want, appendTo(l, noise(size))...)
		}
		mustSync(t, l)
	}
	return fsys, l, want
}

func (c *CrashFS) damage(t testing.TB, name string, change func([]byte)) {
	b := slices.Clone(c.file(t, name).disk)
	change(b)
	c.file(t, name).set(b)
}

// stripeOf returns what a sync of one record writes.
func stripeOf(l *Log, record []byte) []byte {
	first := l.next
	return l.blocks(l.frame(nil, kindRecord, record), l.endStripe(first, kindBoot))
}

// stripeV1Of returns what it wrote in release e8da1be.
func stripeV1Of(l *Log, record []byte) []byte {
	first := l.next
	data, s := l.frame(nil, kindRecord, record), l.endStripe(first, kindBoot)
	return l.code.appendParityV1(appendRecord(data, l.salt, s.seal, binary.BigEndian.AppendUint64(nil, l.boot)), s)
}

func zero(b []byte) { clear(b) }

func TestRepairableLogHistories(t *testing.T) {
	random := seeded(1)
	testLogHistories(t, func(fsys FS) LogOptions {
		o := options(fsys)
		o.Repairable = random(8) > 0
		return o
	})
}

// Any damage within one block loses nothing, even in the last sync, and a start removes it (L6).
func TestRepairOfEveryBlock(t *testing.T) {
	fsys, l, want := stripedLog(t)
	random, parts := seeded(2), map[string]int{}
	for _, s := range l.segments {
		name := l.path(segmentName, s.number)
		try := func(change func([]byte)) {
			damaged := fsys.Crash()
			damaged.damage(t, name, change)
			opened, got := mustOpen(t, repairable(damaged), false)
			same(t, got, want)
			must(t, opened.Scrub())
			for _, r := range opened.Repairs() {
				parts[r.Part]++
			}
		}
		for at := 0; at < int(s.used); at += sector {
			try(func(b []byte) { clear(b[at : at+sector]) })
			try(func(b []byte) { b[at+random(sector)] ^= 1 << random(8) })
		}
		for at := 0; at < int(s.used); at += BlockSize {
			try(func(b []byte) { clear(b[at : at+BlockSize]) })
			try(func(b []byte) { b[at+random(headerSize)] ^= 1 << random(8) })
			for from := 0; from < int(s.used); from += BlockSize { // a misdirected write
				try(func(b []byte) { copy(b[at:], b[from:from+BlockSize]) })
			}
		}
	}
	if len(l.segments) < 3 || parts[partRecords] < 100 || parts[partParity] < 100 {
		t.Errorf("%d segments had these repairs: %v", len(l.segments), parts)
	}
}

// With two damaged blocks, a confirmed log is either complete or reported as corrupt (L3).
func TestRepairNeverShortensTheLog(t *testing.T) {
	fsys, l, want := stripedLog(t)
	want = append(want, appendTo(l, noise(30_000))...)
	must(t, l.Confirm())
	size := l.Size()
	must(t, l.Confirm())
	if l.Size() != size {
		t.Error("an idle log grows")
	}
	repaired, corrupt := 0, 0
	for _, s := range l.segments {
		for a := int64(0); a < s.used; a += BlockSize {
			for b := a + BlockSize; b < s.used; b += BlockSize {
				damaged := fsys.Crash()
				damaged.damage(t, l.path(segmentName, s.number), func(file []byte) {
					clear(file[a : a+BlockSize])
					clear(file[b : b+BlockSize])
				})
				_, got, err := openLog(repairable(damaged), false)
				if errors.Is(err, ErrCorrupt) {
					same(t, got, want[:len(got)])
					corrupt++
					continue
				}
				must(t, err)
				same(t, got, want)
				repaired++
			}
		}
	}
	if repaired < 50 || corrupt < 20 {
		t.Errorf("%d logs were repaired and %d corrupt", repaired, corrupt)
	}
}

func TestRepairOfAdjacentBlocksInALargeSync(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	l, _ := mustOpen(t, repairable(fsys), true)
	want := appendTo(l, noise(7*blocksPerColumn*BlockSize))
	mustSync(t, l)
	fsys.damage(t, l.path(segmentName, l.number), func(b []byte) { clear(b[93*BlockSize : 101*BlockSize]) })
	if err := l.Scrub(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the scrub reports %v", err)
	}
	var replayed []byte
	must(t, l.Replay(func(record []byte) error { replayed = append(replayed, record...); return nil }))
	l, got := mustOpen(t, repairable(fsys), false)
	same(t, got, want)
	if string(replayed) != want[0].record || len(l.Repairs()) != 1 {
		t.Errorf("the running log replayed %d bytes, and the start repaired %v", len(replayed), l.Repairs())
	}
}

func TestRepairSurvivesAPowerLossAtEveryStep(t *testing.T) {
	fsys, l, want := stripedLog(t)
	fsys.damage(t, logDir+"/"+manifestName, zero)
	for _, s := range l.segments {
		fsys.damage(t, l.path(segmentName, s.number), func(b []byte) { clear(b[:BlockSize]) })
	}
	for step, err := 1, ErrPowerCut; err != nil; step++ {
		interrupted := fsys.Crash()
		interrupted.CutPower(step)
		if _, _, err = openLog(repairable(interrupted), false); !errors.Is(err, ErrPowerCut) {
			must(t, err)
		}
		for range testenv.Runs(100) {
			opened, got := mustOpen(t, repairable(interrupted.Crash()), false)
			same(t, got, want)
			if err == nil && len(opened.Repairs()) > 0 {
				t.Fatalf("these repairs were not durable: %v", opened.Repairs())
			}
		}
	}
}

// Either copy of the manifest is enough, wherever a power loss interrupts a rollover.
func TestRepairOfTheManifest(t *testing.T) {
	for step, err := 1, ErrPowerCut; err != nil; step++ {
		fsys, l, want := stripedLog(t)
		all := append(want, appendTo(l, noise(60_000))...)
		fsys.CutPower(step)
		_, err = l.Sync()
		for i := range 12 {
			damaged, name := fsys.Crash(), logDir+"/"+l.manifests()[i%2]
			if i == 0 {
				must(t, damaged.Remove(name))
			} else {
				damaged.damage(t, name, func(b []byte) { b[3*i+1] ^= 2 })
			}
			opened, got := mustOpen(t, repairable(damaged), false)
			if err == nil || !slices.Equal(got, want) {
				same(t, got, all)
			}
			if r := opened.Repairs(); !slices.Equal(r, []Repair{{name, 0, partManifest}}) {
				t.Fatalf("damage to %s led to %v", name, r)
			}
			must(t, opened.Scrub())
			damaged.damage(t, name, zero)
			if err := opened.Scrub(); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("the scrub misses damage to %s: %v", name, err)
			}
		}
	}
}

func TestRepairUsesNoOutdatedManifest(t *testing.T) {
	fsys, _, _ := stripedLog(t)
	mustOpen(t, options(fsys), false)
	if _, err := fsys.Stat(logDir + "/" + manifestCopy); err == nil {
		t.Error("a log that does not update the copy keeps it")
	}
	fsys.damage(t, logDir+"/"+manifestName, zero)
	if _, _, err := openLog(repairable(fsys), false); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a log without an intact manifest opens with %v", err)
	}
}

func TestRepairableLogRemembersACleanStop(t *testing.T) {
	fsys, l, _ := stripedLog(t)
	for _, clean := range []bool{true, false, true} {
		appendTo(l, "vote")
		must(t, l.Confirm())
		appendTo(l, "another vote")
		must(t, l.Close(clean))
		if l, _ = mustOpen(t, repairable(fsys), false); l.Closed() != clean {
			t.Errorf("after Close(%v), Closed is %v", clean, l.Closed())
		}
	}
}

// The start of an earlier release copies seals and parity records with their bodies.
func TestRepairIgnoresStripesThatAnEarlierReleaseCopied(t *testing.T) {
	for i, write := range []func(*Log, []byte) []byte{stripeOf, stripeOf, stripeV1Of, stripeV1Of} {
		size := []int{10, fullBlock, 10, fullBlock + sealBytes - sealBytesV1}[i]
		l := &Log{o: repairable(NewCrashFS(seeded(1))), boot: 1, next: 1, code: newParityCode(0)}
		original := write(l, []byte(noise(size)))
		l.boot, l.next = 2, 1
		var copied []byte
		_, _, err := walk(original, 0, segment{first: 1, boot: 1}, math.MaxUint64, func(h header, body []byte) error {
			copied = l.frame(copied, h.kind, body)
			return nil
		})
		must(t, err)
		copied = pad(l.frame(copied, kindRecord, []byte(noise(9000))))
		if patches, _, _ := l.mend(copied, segment{first: 1, boot: 2}, math.MaxUint64); len(patches) > 0 {
			t.Errorf("an intact segment is changed: %v", patches[0].Repair)
		}
	}
}

// A client that does not know the salt can still compute the XOR of two valid headers. If the
// parity then held a header, a healthy log would seem to have lost durable records.
func TestParityHoldsNoForgedHeader(t *testing.T) {
	delta := appendRecord(nil, 0, header{}, nil)
	fold(delta, appendRecord(nil, 0, header{position: 1 << 41, durable: 1 << 40}, nil))
	value := make([]byte, pageBytes)
	copy(value[pageBytes-headerSize:], delta)
	l := &Log{o: repairable(nil), salt: 99, boot: 1, next: 1, code: newParityCode(99)}
	written := stripeOf(l, value)
	for at := range written {
		if h, ok := readHeader(written[at:], l.salt); ok && h.durable > 0 {
			t.Errorf("offset %d holds the header %+v", at, h)
		}
	}
}

func TestRepairRefusesParityOfAnotherSize(t *testing.T) {
	l := &Log{o: repairable(nil), boot: 1, next: 1, code: newParityCode(0)}
	written := stripeV1Of(l, nil)
	body := append(slices.Clone(l.code.body), 0)
	for size := range len(body) + 1 {
		buf := appendRecord(written[:BlockSize], 0, header{kind: kindBoot, position: 3, boot: 1}, body[:size])
		if _, _, ok := l.code.readParityV1(buf, BlockSize, segment{first: 1, boot: 1}); ok != (size == len(body)-1) {
			t.Errorf("%d bytes of %d are accepted: %v", size, len(body)-1, ok)
		}
	}
}

// FuzzParity repairs a damaged stripe of version 1 with a parity record that has valid checksums and any body.
func FuzzParity(f *testing.F) {
	l := &Log{o: repairable(NewCrashFS(seeded(1))), boot: 1, next: 1, code: newParityCode(0)}
	record, s := []byte("a vote"), segment{first: 1, boot: 1}
	written := stripeV1Of(l, record)
	valid := slices.Clone(l.code.body)
	f.Add(valid)
	f.Add(binary.BigEndian.AppendUint64(valid[:16:16], math.MaxUint64))
	written[headerSize] ^= 1
	f.Fuzz(func(t *testing.T, body []byte) {
		repair := func(body []byte) {
			buf := pad(appendRecord(slices.Clone(written[:BlockSize]), 0, header{kind: kindBoot, position: 3, boot: 1}, body))
			l.mend(buf, s, math.MaxUint64)
			var got []byte
			_, _, err := walk(buf, 0, s, 2, func(_ header, b []byte) error { got = b; return nil })
			if err != nil || (got != nil || bytes.Equal(body, valid)) && !bytes.Equal(got, record) {
				t.Fatalf("replayed %q: %v", got, err)
			}
		}
		allocs.Check(t, len(body), allocs.Limit{PerByte: 8, Fixed: 64 << 10}, func() { repair(body) })
		mutation.Around(t, body, repair)
	})
}

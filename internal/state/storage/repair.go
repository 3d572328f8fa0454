package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Repair describes corruption that OpenLog has repaired. It shows that the disk is unreliable.
type Repair struct {
	File   string
	Offset int64  // bytes into File
	Part   string // "records", "parity", "unused" or "manifest"
}

const (
	partRecords  = "records"
	partParity   = "parity"
	partUnused   = "unused"
	partManifest = "manifest"
)

// Repairs returns what OpenLog has repaired. It leaves out readable blocks of a sync that nothing names
// as durable, because a power loss may have torn that one on a healthy disk.
func (l *Log) Repairs() []Repair { return slices.Clone(l.repairs) }

// Confirm syncs the log, and then names all its records as durable. Damage to them
// can then no longer pass for a torn write. Call it when the log goes idle. It does nothing if
// no record was appended since the last call. Errors are sticky, as those of Sync.
func (l *Log) Confirm() error {
	l.disk.Lock()
	defer l.disk.Unlock()
	l.mu.Lock()
	needed := l.unconfirmed
	l.mu.Unlock()
	if !needed {
		return nil
	}
	return l.syncThenMark(kindBoot)
}

// patch holds the correct contents of damaged blocks.
type patch struct {
	Repair
	first  uint64 // position with which their stripe begins; 0 if they were unreadable
	blocks []byte
}

// mend repairs the stripes below position limit in buf, which holds segment s (L6). It stops at
// the first that is beyond repair or has no seal, and leaves it to walk to judge the result.
// It also returns the position and the offset at which it stopped.
func (l *Log) mend(buf []byte, s segment, limit uint64) (patches []patch, next uint64, start int) {
	var previous, correct []byte
	for s.first < limit { // s.first follows the stripes
		rest := buf[start:]
		var restored []int
		seal, length := l.findSeal(rest, s)
		if length == 0 {
			restored = l.restoreStripe(rest, s)
			seal, length = l.findSeal(rest, s)
		}
		if length == 0 {
			break
		}
		correct = append(correct[:0], rest[:length]...)
		if seal.length == sealBytesV1 {
			correct = l.code.appendParityV1(correct, stripe{s.first, seal})
		} else {
			correct = l.code.appendParity(correct, stripe{s.first, seal}, previous)
		}
		if len(correct) > len(rest) {
			break
		}
		changed := slices.Concat(restored, overwrite(rest, correct))
		slices.Sort(changed)
		for _, at := range slices.Compact(changed) {
			r := Repair{l.path(segmentName, s.number), int64(start + at), partParity}
			if slices.Contains(restored, at) {
				r.Part = partRecords
			}
			patches = appendPatch(patches, patch{r, s.first, slices.Clone(rest[at : at+BlockSize])})
		}
		previous, start, s.first = rest[:length], start+len(correct), seal.position+2
	}
	return patches, s.first, start
}

// appendPatch joins the adjacent blocks of one stripe into one patch.
func appendPatch(patches []patch, p patch) []patch {
	if n := len(patches) - 1; n >= 0 && patches[n].first == p.first && patches[n].Offset+int64(len(patches[n].blocks)) == p.Offset {
		patches[n].blocks = append(patches[n].blocks, p.blocks...)
		return patches
	}
	return append(patches, p)
}

// overwrite copies correct to the beginning of buf, and returns the offsets of the blocks that differed.
func overwrite(buf, correct []byte) (offsets []int) {
	for at := 0; at < len(correct); at += BlockSize {
		if block := correct[at:min(at+BlockSize, len(correct))]; !bytes.HasPrefix(buf[at:], block) {
			copy(buf[at:], block)
			offsets = append(offsets, at)
		}
	}
	return offsets
}

// findSeal returns the seal of the stripe with which buf begins, and the bytes of its data.
// These are 0 unless all its records are intact.
func (l *Log) findSeal(buf []byte, s segment) (seal header, length int) {
	_, at, found := walk(buf, l.salt, s, math.MaxUint64, func(h header, body []byte) error {
		if !isSeal(h, body) {
			return nil
		}
		seal = h
		return io.EOF
	})
	if found == nil {
		return header{}, 0
	}
	return seal, at + headerSize + seal.length
}

// restoreStripe restores the data of the stripe with which buf begins, from its parity record or
// else from its copy in the next stripe. It returns the offsets of the blocks that it has changed.
func (l *Log) restoreStripe(buf []byte, s segment) (offsets []int) {
	for end := BlockSize; end <= len(buf); end += BlockSize {
		if data, masked, ok := l.code.readParityV1(buf, end, s); ok {
			return l.code.restoreV1(data, masked)
		}
		footer, at, ok := l.code.readFooter(buf[:end])
		if !ok || footer.boot != s.boot {
			continue
		}
		if footer.position == s.first && at.total == end {
			offsets = l.code.restore(buf[:end], at)
			if _, length := l.findSeal(buf, s); length > 0 {
				return offsets
			}
		} else if footer.position > s.first {
			columns, _ := l.code.unmask(buf[:end], at)
			if _, length := l.findSeal(columns[:at.unused], s); length > 0 {
				return append(offsets, overwrite(buf, columns[:length])...)
			}
		}
	}
	return offsets
}

// applyPatches writes back the repairs up to the position that is named durable; a start copies
// the rest anyway. Only damaged blocks are written, so after a crash the next start can repeat it.
func (l *Log) applyPatches(patches []patch, named uint64) error {
	for _, p := range patches {
		if p.first > named {
			continue
		}
		f, err := l.o.FS.OpenReadWrite(p.File, vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = f.WriteAt(p.blocks, p.Offset)
			err = errors.Join(err, f.Sync(), f.Close())
		}
		if err != nil {
			return fmt.Errorf("storage: repairing the WAL: %w", err)
		}
		l.repairs = append(l.repairs, p.Repair)
	}
	return nil
}

// manifests returns the names of the manifest's copies.
func (l *Log) manifests() []string {
	if l.o.Repairable {
		return []string{manifestName, manifestCopy}
	}
	return []string{manifestName}
}

// loadManifest reads the manifest, or its copy if it is corrupt or unreadable. The start then replaces both.
// They differ only after a crash within begin, and then each describes a complete log.
func (l *Log) loadManifest() (manifest, error) {
	m, err := l.readManifest(manifestName)
	if _, missing := l.o.FS.Stat(l.o.FS.PathJoin(l.o.Dir, manifestCopy)); !l.o.Repairable || errors.Is(missing, fs.ErrNotExist) {
		return m, err
	}
	second, secondErr := l.readManifest(manifestCopy)
	damaged := manifestCopy
	switch {
	case errors.Is(err, ErrCorrupt) && secondErr == nil, errors.Is(err, syscall.EIO) && secondErr == nil:
		m, damaged = second, manifestName
	case errors.Is(err, ErrCorrupt) && !errors.Is(secondErr, ErrCorrupt):
		return m, secondErr // the copy may be readable at the next attempt
	case err != nil || secondErr == nil:
		return m, err
	}
	l.repairs = append(l.repairs, Repair{File: l.o.FS.PathJoin(l.o.Dir, damaged), Part: partManifest})
	return m, nil
}

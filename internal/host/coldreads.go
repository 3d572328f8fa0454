package host

import "github.com/tagma-db/tagma/internal/pbft"

// maxColdLookups is enough lookups to fill a disk's queue.
const maxColdLookups = 64

// coldReads are the reads that wait for others of their round; see beginRead.
type coldReads struct {
	reads   []pbft.Reading // in order of arrival; each has a lookup
	lookups int            // fewer than maxColdLookups
}

// beginRead takes a read to the read barrier. While the disk is slow, the reads of a round first
// wait for each other, so that their rows can be read concurrently.
//
// A driver ends a round when its frames have taken some time, and a read that waits takes none yet.
// So only a few lookups may wait, and no scan, or one round could collect seconds of work.
func (h *Host) beginRead(d pbft.Reading) {
	lookups, complete := h.ahead.Lookups(h.state.Rows, d.Read)
	if lookups == 0 {
		h.releaseColdReads()
		h.step(d)
		return
	}
	h.cold = coldReads{append(h.cold.reads, d), h.cold.lookups + lookups}
	if !complete || h.cold.lookups >= maxColdLookups {
		h.releaseColdReads()
	}
}

func (h *Host) releaseColdReads() {
	reads := h.cold.reads
	if len(reads) == 0 {
		return
	}
	h.cold = coldReads{}
	h.ahead.Reads(h.state.Rows, reads)
	for _, d := range reads {
		h.step(d)
	}
}

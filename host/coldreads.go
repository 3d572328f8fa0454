package host

import "github.com/tagma-db/tagma/pbft"

// maxColdReads is enough reads to fill a disk's queue.
const maxColdReads = 64

// beginRead takes a read to the read barrier. While the disk is slow, the reads of a round first
// wait for each other, so that their rows can be read concurrently.
func (h *Host) beginRead(d pbft.Reading) {
	if len(h.coldReads) == 0 && !h.exec.ReadsAhead() {
		h.step(d)
		return
	}
	h.coldReads = append(h.coldReads, d)
	if len(h.coldReads) == maxColdReads {
		h.releaseColdReads()
	}
}

func (h *Host) releaseColdReads() {
	reads := h.coldReads
	if len(reads) == 0 {
		return
	}
	h.coldReads = nil
	h.exec.ReadAheadOf(reads)
	for _, d := range reads {
		h.step(d)
	}
}

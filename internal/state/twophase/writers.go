package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// writers are the reservations of those who want to write, from protocol 4 on. They lie apart
// from those of reads, so that a reader can neither end nor crowd out one, and then lock its key again.
type writers struct {
	waiting reservations // of ordinary operations
	refused reservations // of parts that cannot queue; they keep only read locks away
}

func (w *writers) Code(c *codec.Coder) {
	w.waiting.Code(c)
	w.refused.Code(c)
}

func (w *writers) used() bool { return len(w.waiting)+len(w.refused) > 0 }

func (k Key) claim() Claim {
	return Claim{Lo: k.Name, Hi: append(slices.Clip(k.Name), 0), Write: k.Write}
}

// ExpectRetry follows the Conflict of a part whose client cannot queue. Read locks overlap, so it
// would never find its keys free unless new ones were refused.
func (l *Ledger) ExpectRetry(keys []Key) {
	for _, k := range keys {
		if l.Fair && k.Write && l.readLock(false, k.Name).holders > 0 {
			l.writers.refused.add(k.claim(), l.Present)
		}
	}
}

// accept ends what ExpectRetry has reserved for the keys that a part writes.
func (w *writers) accept(keys []Key, now int64) {
	for _, k := range keys {
		if k.Write && len(w.refused) > 0 {
			w.refused.remove(k.claim(), now)
		}
	}
}

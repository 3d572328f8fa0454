package exec

import (
	"bytes"
	"fmt"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// These assertions run only if invariants.Enabled. They read no row, because a test may count reads or fail them.

// assertSlot follows the execution of a batch.
func assertSlot(o *pbft.Ordered, t *tracked, out *Outcome, g *Record) {
	assertUsagesSaved(t)
	assertReplies(o, out)
	if decoded, err := DecodeRecord(g.Encode()); err != nil || !bytes.Equal(decoded.Encode(), g.Encode()) {
		panic(fmt.Sprintf("exec: a restart could not read the record %+v: %v", *g, err))
	}
}

// assertUsagesSaved looks at the accounts that were loaded after saveUsage, whose changes would be lost.
// A step of counting old rows may be, because the next slot repeats it.
func assertUsagesSaved(t *tracked) {
	for _, u := range t.usages {
		if u.counted && u.stored != nil && !bytes.Equal(u.encode(), u.stored) {
			panic(fmt.Sprintf("exec: the usage of keyspace %q has changed after it was saved", u.name))
		}
	}
}

// assertReplies checks what Outcome promises. The batch may repeat a request.
func assertReplies(o *pbft.Ordered, out *Outcome) {
	replies, postponed := out.Replies, out.Postponed
	for _, q := range o.Requests {
		if len(replies) > 0 && replies[0].Request == q {
			replies = replies[1:]
		}
		if len(postponed) > 0 && postponed[0] == q {
			postponed = postponed[1:]
		}
	}
	if len(replies)+len(postponed) > 0 {
		panic("exec: the outcome does not follow the order of its batch, or EndSlot was left out")
	}
	for _, r := range out.Replies {
		if r.Status == message.Done && (r.Seq != o.Seq || r.Digest != message.ResultDigest(r.Result)) {
			panic("exec: a reply names another slot, or its result has changed since it was hashed")
		}
	}
}

// footprint is what a tentative execution must leave as it is.
type footprint struct {
	record      Record
	rows, bytes int // in the write buffers
	notices     int
}

func footprintOf(x *Executor) footprint {
	f := footprint{record: x.state.Record, notices: len(x.notices)}
	f.rows, f.bytes = x.state.Rows.Buffered()
	return f
}

func (before footprint) assertUnchanged(x *Executor) {
	if footprintOf(x) != before {
		panic("exec: a tentative execution has changed the state")
	}
}

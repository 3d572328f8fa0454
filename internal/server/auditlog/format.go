package auditlog

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

const (
	splitBytes = 16 << 10  // of a line, beyond which its list goes on in the next
	maxLine    = 128 << 10 // that, and two keys of 8 KiB with six characters for each byte
)

// formatter turns events into lines.
type formatter struct {
	text
	keyValue bool
	extended bool // the machine may have operations of its own
	origin   origin

	prefix  text // of all lines of the slot
	group   uint64
	ordered bool
	brief   bool   // an event gets only one line
	n       uint64 // lines of the slot so far
	known   uint64 // so many of them were written before a restart

	current   *trail.Event
	lineAt    int  // in text
	listing   bool // the line's list is open
	truncated bool
}

// origin caches the fields that all operations of a request share.
type origin struct {
	client   [32]byte
	keyspace string
	fields   []byte
}

func (o *origin) add(t *text, e *trail.Event) {
	if e.Client == o.client && string(e.Keyspace) == o.keyspace {
		*t = append(*t, o.fields...)
		return
	}
	from := len(*t)
	t.client(&e.Client)
	if !bytes.Equal(e.Keyspace, pbft.ClusterKeyspace) {
		t.escaped(fieldKeyspace, e.Keyspace)
	}
	o.client, o.keyspace, o.fields = e.Client, string(e.Keyspace), append(o.fields[:0], (*t)[from:]...)
}

func (f *formatter) beginSlot(s *trail.Slot, known uint64) {
	f.beginLocal(s, false)
	f.prefix.unsigned(fieldSlot, s.Seq)
	f.ordered, f.known = true, known
}

func (f *formatter) beginLocal(s *trail.Slot, brief bool) {
	f.prefix, f.group, f.ordered, f.brief, f.n, f.known = f.prefix[:0], s.Group, false, brief, 0, 0
	f.prefix.start(s.Time)
	if len(s.Events) == 0 || s.Events[0].Kind != trail.Connection {
		f.prefix.unsigned(fieldGroup, s.Group)
	}
}

func (f *formatter) begin(e *trail.Event) {
	f.current, f.lineAt, f.listing, f.truncated = e, len(f.text), false, false
	if f.text = append(f.text, f.prefix...); f.ordered {
		f.unsigned(fieldN, f.n)
	}
	f.origin.add(&f.text, e)
	f.flag(fieldVerified, e.Kind == trail.VerifiedRead)
}

func (f *formatter) end() {
	if f.listing {
		f.raw("}]")
	}
	f.flag(fieldTruncated, f.truncated)
	f.raw("}\n")
	if f.n++; f.n <= f.known {
		f.text = f.text[:f.lineAt]
	}
}

func (f *formatter) kind(name string) { f.word(fieldKind, name) }

func (f *formatter) finish(kind, outcome string) {
	f.kind(kind)
	f.word(fieldOutcome, outcome)
	f.end()
}

// item opens the next object in the list that ends a line, and reports whether there is room for it.
func (f *formatter) item() bool {
	if len(f.text)-f.lineAt > splitBytes {
		if f.truncated = f.brief; f.truncated {
			return false
		}
		f.end()
		f.begin(f.current)
		f.kind("continued")
	}
	if f.listing {
		f.raw("},{")
	} else {
		f.raw(`,"` + fieldItems + `":[{`)
	}
	f.listing = true
	return true
}

// event adds the lines of one event.
func (f *formatter) event(e *trail.Event) {
	switch {
	case e.Kind != trail.Operation && e.Kind != trail.Read && e.Kind != trail.VerifiedRead:
		f.other(e)
	case bytes.Equal(e.Keyspace, pbft.ClusterKeyspace):
		f.clusterOperation(e)
	case f.keyValue:
		f.storeOperation(e)
	default:
		f.custom(e)
	}
}

// custom describes an operation of a user's machine. Any byte of it or its result may give a secret away.
func (f *formatter) custom(e *trail.Event) {
	f.begin(e)
	f.finish("custom", cmp.Or(refusalNames[e.Refusal], "executed"))
}

// other describes an event without an encoded operation.
func (f *formatter) other(e *trail.Event) {
	f.begin(e)
	f.kind(eventNames[e.Kind])
	outcome := cmp.Or(refusalNames[e.Refusal], "ok")
	switch e.Kind {
	case trail.LeaseExpiry:
		f.lease(int64(e.Number))
	case trail.Decision:
		f.hex(fieldTxn, e.Op)
		outcome = "aborted"
		if o := twophase.Outcome(e.Number); o != twophase.Aborted {
			outcome = "committed"
			f.word(fieldBranch, branchName(o == twophase.CommittedThen))
		}
	case trail.EpochEnd:
		f.unsigned(fieldEpoch, e.Number)
	case trail.StateRead:
		f.unsigned(fieldCheckpoint, e.Number)
	case trail.Connection:
		f.escaped(fieldAddress, e.Op)
	}
	f.word(fieldOutcome, outcome)
	f.end()
}

package service

import (
	"bytes"
	"iter"
	"slices"

	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/machine"
)

// View is read-only access to one keyspace. Pass it to the methods of a [Map], [Counter] or [Queue].
// A [*Tx] is a View too, and sees its own writes. Neither may be used by another goroutine, or after
// the handler has returned.
type View interface {
	// Caller returns the public key of the client. It is zero in a timer's handler.
	Caller() ClientKey
	// Privileged reports whether the operators have added the caller's key with `client add --rights write,delegate`.
	// Use it for administrative methods. The operators' own keys cannot call a service, because one of
	// them could then bypass the signatures that their decisions need.
	Privileged() bool
	// Version returns the version of the service's logic that is in force, from 1.
	Version() int

	state() *view
}

// ViewOf returns a view of a keyspace's rows, with which a test can check an invariant. It has no caller.
func ViewOf(rows machine.Rows) View {
	v := newView(rows, machine.Call{MachineVersion: machine.MachineVersionOf(rows)})
	return &v
}

// view reads the rows through the writes that a transaction has buffered.
type view struct {
	rows       machine.Rows
	caller     ClientKey
	privileged bool
	version    int
	buffer     writeBuffer

	// Both outlast a handler that recovers.
	rowsPanic any
	aborted   error
}

func newView(rows machine.Rows, call machine.Call) view {
	return view{rows: rows, caller: ClientKey(call.Principal), privileged: call.Delegate, version: max(call.MachineVersion, 1)}
}

// Caller returns the public key of the client. It is zero in a timer's handler.
func (v *view) Caller() ClientKey { return v.caller }

// Privileged reports whether the operators have added the caller's key with `client add --rights write,delegate`.
func (v *view) Privileged() bool { return v.privileged }

// Version returns the version of the service's logic that is in force, from 1.
func (v *view) Version() int { return v.version }

func (v *view) state() *view { return v }

// abort ends the handler with an error.
func (v *view) abort(err error) {
	if v.aborted == nil {
		v.aborted = err
	}
	panic(err)
}

// notePanic is deferred around every use of the rows, during which no code of the user runs.
func (v *view) notePanic() {
	if cause := recover(); cause != nil {
		if v.rowsPanic == nil {
			v.rowsPanic = cause
		}
		panic(cause)
	}
}

func (v *view) get(key []byte) (value []byte, ok bool) {
	if i, found := v.buffer.search(key); found {
		w := v.buffer.at(i)
		return w.value, !w.deleted
	}
	v.endIfSpent()
	defer v.notePanic()
	return v.rows.Get(key)
}

// endIfSpent ends a query that is too long for the replica's loop. The replica discards the answer, and the
// client asks for a worker. A handler must not go on, because it would take a scan that was cut for complete.
func (v *view) endIfSpent() {
	if s := readindex.ScopeOf(v.rows); s != nil && s.Spent() {
		v.abort(ErrTooLarge)
	}
}

// scan yields the rows with a prefix, from the key lo on. The loop may write: it sees the writes
// to later keys, because each step looks at the buffer anew.
func (v *view) scan(prefix, lo []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		stored := pager{view: v, lo: lo, hi: prefixEnd(prefix)}
		for next := lo; ; {
			r, ok := stored.first(next)
			if i, _ := v.buffer.search(next); i < len(v.buffer.order) {
				if w := v.buffer.at(i); bytes.HasPrefix(w.key, prefix) && (!ok || bytes.Compare(w.key, r.key) <= 0) {
					r, ok = *w, true
				}
			}
			if !ok || !r.deleted && !yield(r.key, r.value) {
				return
			}
			next = successor(r.key)
		}
	}
}

func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// prefixEnd relies on the last byte being below 0xff, as that of a name is.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return end
}

// pager copies stored rows in growing pages, so that no handler runs within Rows.Scan.
type pager struct {
	view   *view
	lo, hi []byte // what is not read yet
	page   []row
	size   int
	done   bool
}

const (
	maxPageRows  = 128
	maxPageBytes = 256 << 10
)

// first returns the first row at or after a key. Keys must not fall from call to call.
func (p *pager) first(from []byte) (row, bool) {
	for len(p.page) == 0 || bytes.Compare(p.page[0].key, from) < 0 {
		switch {
		case len(p.page) > 0:
			p.page = p.page[1:]
		case p.done:
			return row{}, false
		default:
			p.read()
			p.view.endIfSpent()
		}
	}
	return p.page[0], true
}

func (p *pager) read() {
	defer p.view.notePanic()
	p.size, p.done = min(max(2*p.size, 1), maxPageRows), true
	if _, proven := p.view.rows.(machine.ProvenRows); proven {
		p.size = 1 // a proof reveals every row that is read
	}
	total := 0
	p.view.rows.Scan(p.lo, p.hi, func(key, value []byte) bool {
		p.page, total = append(p.page, row{key: bytes.Clone(key), value: bytes.Clone(value)}), total+len(value)
		p.done = len(p.page) < p.size && total < maxPageBytes
		return p.done
	})
	if !p.done {
		p.lo = successor(p.page[len(p.page)-1].key)
	}
}

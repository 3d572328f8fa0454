package sim

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim/internal/contract"
)

// loneOperations follow each run; see goOn.
const loneOperations = 100

// service is a user's machine in one run of Check: its clients' operations, and its upgrade.
type service struct {
	reference    *contract.Reference
	draw         func(*Chooser, Exchange) []byte
	last         map[int]Exchange // by client
	first, final int              // machine versions

	c        *Chooser // nil until the first operation
	skips    bool     // the machine's clock skips ahead in this run
	upgraded int      // the nodes before this one have the current release
	version  int      // the newest machine version that was enabled
	nextStep int      // the operation with which the upgrade goes on
}

// newService returns one whose run goes from the machine version first to final.
func newService(s *contract.Subject, draw func(*Chooser, Exchange) []byte, first, final int) *service {
	return &service{reference: contract.NewReference(s), draw: draw, last: map[int]Exchange{}, first: first, final: final, version: first}
}

// operation draws the next one of a client of the group.
func (s *service) operation(c *client, token int) []byte {
	h, op := s.next(c, token)
	return h.Before(op)
}

func (s *service) next(c *client, token int) (contract.Header, []byte) {
	if s.c == nil {
		s.c = c.w.source.of("service")
		s.skips, s.nextStep = s.c.Chance(2, 3), s.c.Choose(16)
	}
	if token >= s.nextStep {
		s.nextStep = token + s.upgrade(c.w)
	}
	h := contract.Header{Token: uint64(token), Version: uint16(s.version), Delegate: c.id == 0}
	if s.skips && s.c.Chance(1, 8) {
		h.SkipMillis = contract.SkipToDeadline
		if s.c.Chance(1, 2) {
			h.SkipMillis = int64(s.c.Scale(1000, 2*3600*1000))
		}
	}
	last := s.last[c.id]
	return h, s.draw(c.c, Exchange{c.id, bytes.Clone(last.Op), bytes.Clone(last.Result)})
}

// answered notes a result that a client has accepted.
func (s *service) answered(client int, op, result []byte) {
	s.last[client] = Exchange{Op: append([]byte{}, op...), Result: append([]byte{}, result...)}
}

// goOn lets the clients of a finished run go on with the reference alone. A group under faults
// completes only a few dozen operations, and each costs as much as a hundred do here.
func (s *service) goOn(w *World) {
	for i := range loneOperations {
		if i == loneOperations/2 {
			s.version = s.final
		}
		c := w.clients[s.c.Choose(len(w.clients))]
		h, op := s.next(c, len(w.check.history)+i)
		s.answered(c.id, op, s.reference.Execute(h, c.key(), op))
	}
}

// upgrade restarts one more node with the current release or, once all have it, enables a later machine
// version. It returns the number of operations until its next step.
func (s *service) upgrade(w *World) (pause int) {
	switch {
	case s.reference.Previous != nil && s.upgraded < len(w.nodes) && w.phase < over:
		w.call(0, func() { s.restartNext(w) })
		return s.c.Between(1, 3)
	case s.version < s.final:
		s.version = s.c.Between(s.version+1, s.final)
	}
	return s.c.Between(4, 24)
}

func (s *service) restartNext(w *World) {
	if w.phase <= healed && s.upgraded < len(w.nodes) {
		n, span := w.nodes[s.upgraded], micros(s.c.Between(1, 30))*millisecond
		s.upgraded++
		w.oversight.disturb(span)
		w.crash(n, false, span)
	}
}

// newMachine makes what a replica runs.
func (n *node) newMachine() machine.Machine {
	s := n.w.o.service
	if s == nil {
		return kv.Machine{}
	}
	release := s.reference.Current
	if s.reference.Previous != nil && n.slot >= s.upgraded {
		release = s.reference.Previous
	}
	return s.reference.NewReplica(release, s.first, n.correct())
}

// name is how a violation calls an operation.
func (k *checker) name(token int) string {
	text := "operation " + strconv.Itoa(token)
	if o := &k.history[token]; o.kind == opOwn {
		text += fmt.Sprintf(" (%q)", contract.Operation(o.op))
	}
	return text
}

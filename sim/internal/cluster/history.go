package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/kv"
)

// history is what a bank's clients have done and seen. It checks I21: the order of each key's
// values, the values that were read, and real time must not form a cycle.
type history struct {
	w      *world
	clock  int                 // counts calls and returns
	events []*event            // by number
	values map[string][]string // by key, in the order in which they were written
}

// event is a transaction, a snapshot or an ordinary operation.
type event struct {
	number       int
	kind         string
	began, ended int // by history.clock; ended is 0 unless its client knows that it has happened
	reads        []kv.KV
	scanned      []kv.KV // what a scan has read, which need not fit a serial order
}

func (e *event) String() string { return fmt.Sprint(e.kind, " ", e.number) }

// entry is a value in the bank. It names its writer, so no two of a key are equal.
type entry struct {
	balance int64
	writer  int
	then    bool // else the writer's Else has put it
}

func (x entry) encode() []byte { return fmt.Append(nil, x.balance, x.writer, x.then) }

func (h *history) decode(value []byte) (x entry) {
	_, err := fmt.Sscan(string(value), &x.balance, &x.writer, &x.then)
	h.w.check(err)
	return x
}

func (h *history) begin(kind string) *event {
	h.clock++
	e := &event{number: len(h.events), kind: kind, began: h.clock}
	h.events = append(h.events, e)
	return e
}

func (h *history) end(e *event) {
	if h.clock++; e.ended == 0 {
		e.ended = h.clock
	}
}

// note takes the present values of some keys.
func (h *history) note(pairs []kv.KV) {
	for _, pair := range pairs {
		if list := h.values[string(pair.Key)]; len(list) == 0 || list[len(list)-1] != string(pair.Value) {
			h.values[string(pair.Key)] = append(list, string(pair.Value))
		}
	}
}

func (h *history) present(key []byte) []byte {
	list := h.values[string(key)]
	return []byte(list[len(list)-1])
}

// edge says that one event must precede another.
type edge struct {
	to  int
	why string
}

// edges returns those from each event.
func (h *history) edges(keys []string) [][]edge {
	all := make([][]edge, len(h.events))
	add := func(from, to int, why string) {
		if from != to {
			all[from] = append(all[from], edge{to, why})
		}
	}
	writers := map[string][]int{}
	for _, key := range keys {
		for i, value := range h.values[key] {
			if writers[key] = append(writers[key], h.decode([]byte(value)).writer); i > 0 {
				add(writers[key][i-1], writers[key][i], "wrote "+key+" before")
			}
		}
	}
	for _, e := range h.events {
		for _, pair := range e.reads {
			key := string(pair.Key)
			at := slices.Index(h.values[key], string(pair.Value))
			h.w.require(at >= 0, "I21: %v has read a value that %s never had", e, key)
			if add(writers[key][at], e.number, "wrote "+key+" for"); at+1 < len(writers[key]) {
				add(e.number, writers[key][at+1], "read "+key+" before")
			}
		}
		for _, later := range h.events {
			if e.ended != 0 && e.ended < later.began {
				add(e.number, later.number, "returned before")
			}
		}
	}
	return all
}

// checkSerializable requires that the edges among the events on some keys have no cycle.
func (h *history) checkSerializable(keys []string) {
	edges, done := h.edges(keys), make([]bool, len(h.events))
	var path []edge // each leads away from its event
	var visit func(at int)
	visit = func(at int) {
		if done[at] {
			return
		}
		if first := slices.IndexFunc(path, func(e edge) bool { return e.to == at }); first >= 0 {
			var cycle strings.Builder
			for _, e := range path[first:] {
				fmt.Fprint(&cycle, h.events[e.to], " ", e.why, " ")
			}
			h.w.fail("I21: no serial order exists: %s%v", &cycle, h.events[at])
		}
		for _, e := range edges[at] {
			path = append(path, edge{at, e.why})
			visit(e.to)
			path = path[:len(path)-1]
		}
		done[at] = true
	}
	for at := range h.events {
		visit(at)
	}
}

// checkScans requires that each scan has seen the writes that were acknowledged before it began.
func (h *history) checkScans() {
	for _, e := range h.events {
		for _, pair := range e.scanned {
			values := h.values[string(pair.Key)]
			for _, value := range values[slices.Index(values, string(pair.Value))+1:] {
				writer := h.events[h.decode([]byte(value)).writer]
				h.w.require(writer.ended == 0 || writer.ended > e.began, "I8: %v has missed the write of %v to %s", e, writer, pair.Key)
			}
		}
	}
}

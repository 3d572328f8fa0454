package wideops

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// Options describe a Habit.
type Options struct {
	Client       auth.PublicKey
	Prefix       string          // of the keyspaces to which it sends requests
	Lead         int             // selects its main operation, modulo Kinds
	RequestBytes int             // a request ends with the operation that reaches this size
	Choose       func(n int) int // returns a random number below n

	// Stored, unless empty, are the ascending keys of the shard named Prefix, which then gets all requests.
	Stored [][]byte
}

// Habit is a series of similar requests. It is not safe for concurrent use.
type Habit struct {
	Options
	kinds    []kind         // the lead first
	choices  map[string]int // by subject
	counters map[string]int // of new names, by subject

	// Of the request that is being drawn.
	keyspace string
	now      int64
}

// Request is operations for one keyspace.
type Request struct {
	Keyspace string
	Ops      []kv.Op
	Bytes    int // of their encodings
}

// Price is what a node's shares count for a request before it executes, in KiB.
func (r Request) Price() int { return 4 + len(r.Ops) + r.Bytes>>10 }

// New draws a habit.
func New(o Options) *Habit {
	h := &Habit{Options: o, kinds: []kind{kinds[o.Lead%len(kinds)]}, choices: map[string]int{}, counters: map[string]int{}}
	for range o.Choose(3) {
		h.kinds = append(h.kinds, kinds[o.Choose(len(kinds))])
	}
	return h
}

// String lists the choices so far.
func (h *Habit) String() string {
	var names []string
	for _, k := range h.kinds {
		names = append(names, k.name)
	}
	return fmt.Sprint(names, " with ", h.choices)
}

// Next draws a request at a time in milliseconds since 1970. The first may only store keys and leases,
// so that the others have something to work on.
func (h *Habit) Next(now int64) Request {
	keyspace := h.ownKeyspace()
	from := h.kinds
	if h.keyspace == "" && !h.searches() && h.choice("populate", 0, 0, 1) == 1 {
		from = []kind{{"Grant", (*Habit).grant}, {"Txn", (*Habit).puts}}
	}
	h.keyspace, h.now = keyspace, now
	r := Request{Keyspace: keyspace}
	if h.searches() {
		h.counters["requests"]++
		op := kv.InShard{Op: from[(h.counters["requests"]-1)%len(from)].draw(h)}
		return Request{Keyspace: keyspace, Ops: []kv.Op{op}, Bytes: len(op.Encode())}
	}
	for count := h.widest("operations", 1, 64, message.MaxOperations); len(r.Ops) < count && r.Bytes < h.RequestBytes; {
		op := from[len(r.Ops)%len(from)].draw(h)
		r.Ops, r.Bytes = append(r.Ops, op), r.Bytes+len(op.Encode())
	}
	return r
}

func (h *Habit) ownKeyspace() string {
	if h.searches() {
		return h.Prefix
	}
	switch h.choice("keyspace", 0, 0, 1, 2) {
	case 0:
		return h.Prefix
	case 1:
		return h.header().RootNames()[0]
	}
	return string(h.name("own keyspace", h.Prefix, message.MaxKeyspace))
}

// choice returns one of some values, and always the same for a subject.
func (h *Habit) choice(subject string, among ...int) int {
	if _, chosen := h.choices[subject]; !chosen {
		h.choices[subject] = among[h.Choose(len(among))]
	}
	return h.choices[subject]
}

func (h *Habit) flag(subject string) bool { return h.choice(subject, 0, 1) == 1 }

// widest is choice among ascending values. Half of the habits take the last for every such subject,
// because independent choices would rarely be at all their limits together.
func (h *Habit) widest(subject string, among ...int) int {
	if h.flag("extreme") {
		among = among[len(among)-1:]
	}
	return h.choice(subject, among...)
}

// mostly is a flag that widens a request.
func (h *Habit) mostly(subject string) bool { return h.widest(subject, 0, 1) == 1 }

// width is the length of a list. The shortest matters too, because more of them fit in a request.
func (h *Habit) width(subject string, least, most int) int { return h.choice(subject, least, most) }

// number is a new one each time, or else one that recurs with a period.
func (h *Habit) number(subject string, period int) int64 {
	n := h.counters[subject]
	h.counters[subject]++
	if !h.mostly("new " + subject) {
		n %= period
	}
	return int64(n + 1)
}

// name is as short as possible, or as long. The names of one list differ.
func (h *Habit) name(subject, prefix string, longest int) []byte {
	period := kv.MaxTxnOps
	if h.searches() {
		period = kv.TxnOpsCeiling
	}
	name := prefix + strconv.FormatInt(h.number(subject, period), 36)
	if !h.mostly("short " + subject) {
		name += strings.Repeat("-", longest-len(name))
	}
	return []byte(name)
}

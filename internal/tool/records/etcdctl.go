package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// etcdctlPage is what one response of etcd says about its records. An export is one response, or the pages of one range.
type etcdctlPage struct {
	records int64
	count   int64 // the keys in this page and all further ones, if counted is set
	counted bool
	more    bool
	line    int64 // on which it ends
}

// setField reads a field beside "kvs".
func (p *etcdctlPage) setField(name string, raw []byte) error {
	switch {
	case name == "more":
		p.more = string(raw) == "true"
	case name == "count" && string(raw) != "null":
		count, err := strconv.ParseFloat(string(bytes.Trim(raw, `"`)), 64) // etcd's HTTP API quotes its numbers
		if err != nil {
			return errors.New(`"count" is not a number`)
		}
		p.count, p.counted = int64(count), true
	}
	return nil
}

// check compares a complete page with its count, and with the page before it.
func (p etcdctlPage) check(before etcdctlPage) error {
	const next = `export the keys again, or remove "count" if you have left some out on purpose`
	switch left := before.count - before.records; {
	case !p.counted:
	case p.records > p.count || p.records < p.count && !p.more:
		return Refuse(next, fmt.Sprintf(`line %d: "count" is %d, but the export has %d keys`, p.line, p.count, p.records))
	case before.more && before.counted && p.count != left:
		return Refuse(next, fmt.Sprintf(`line %d: "count" is %d, but the page before it leaves %d keys`, p.line, p.count, left))
	}
	return nil
}

// checkLast refuses a page that the input ends with, if another should follow.
func (p etcdctlPage) checkLast() error {
	if !p.more {
		return nil
	}
	return Refuse("export the keys again without --limit, or load all pages as one file",
		fmt.Sprintf(`line %d: the export is incomplete, because its last page has "more": true`, p.line))
}

// valueGuard refuses the output of `etcdctl get --keys-only`, which would empty every key.
//
// etcdctl omits an empty value, so only the whole export tells the two apart: some record must have a value. The guard
// holds records back until one does, so that not even a pipe's first keys are overwritten.
type valueGuard struct {
	parser parser
	passed bool
	held   []parsed // at most maxHeld bytes, oldest first
}

type parsed struct {
	pair Pair
	line int64
	err  error
}

// maxHeld bounds the records without a value at the start of an export.
const maxHeld = 16 << 20

func (g *valueGuard) next() (Pair, int64, error) {
	for size := 0; !g.passed; {
		pair, line, err := g.parser.next()
		if err != nil && len(g.held) == 0 {
			return pair, line, err
		}
		g.held = append(g.held, parsed{pair, line, err})
		size += len(pair.Key) + lineOverhead
		_, skippable := errors.AsType[InvalidError](err)
		switch {
		case pair.Value != nil:
			g.passed = true
		case err == io.EOF, size > maxHeld:
			return Pair{}, g.held[0].line, Refuse(`export the keys again without --keys-only, or write "value": "" where a value is empty`,
				fmt.Sprintf("the keys on lines %d to %d have no values, as in the output of `etcdctl get --keys-only`", g.held[0].line, line))
		case err != nil && !skippable:
			return Pair{}, line, err
		}
	}
	if len(g.held) == 0 {
		return g.parser.next()
	}
	first := g.held[0]
	if g.held = g.held[1:]; len(g.held) == 0 {
		g.held = nil
	}
	return first.pair, first.line, first.err
}

package expr

import (
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// verb is a section of an update.
type verb string

const (
	verbSet    verb = "SET"
	verbRemove verb = "REMOVE"
	verbAdd    verb = "ADD"
	verbDelete verb = "DELETE"
)

// The functions of an update.
const (
	ifNotExists = "if_not_exists"
	listAppend  = "list_append"
)

var setTypes = []attr.Type{attr.TypeStringSet, attr.TypeNumberSet, attr.TypeBinarySet}

var (
	errMissingOperand = apierr.Invalid("The provided expression refers to an attribute that does not exist in the item")
	errOperandType    = apierr.Invalid("An operand in the update expression has an incorrect data type")
	errInvalidPath    = apierr.Invalid("The document path provided in the update expression is invalid for update")
	errTooLarge       = apierr.Invalid("Item size to update has exceeded the maximum allowed size")
)

// Update changes an item. The zero Update changes nothing.
type Update struct {
	touched Projection // with an action at the end of each path
	written Projection // the paths that it does not remove

	adds, removes bool // it has a SET or an ADD; it has a REMOVE or a DELETE
}

// action is what an update does at one path.
type action struct {
	verb  verb
	value term // a constant, unless the verb is SET
}

// term is a constant, a path, or a function of two terms.
type term struct {
	operand
	function string // "+", "-", ifNotExists or listAppend
	args     []term
}

func (u *Update) add(p path, a *action) (fault string) {
	end, fault := u.touched.paths.add(p)
	if fault != "" {
		return fault
	}
	end.action = a
	if a.verb == verbRemove || a.verb == verbDelete {
		u.removes = true
	} else {
		u.adds = true
	}
	if a.verb != verbRemove {
		u.written.paths.add(p)
	}
	return ""
}

func (p *parser) update() *Update {
	u := new(Update)
	for seen := []verb(nil); p.peek(0) != ""; {
		v := verb(strings.ToUpper(p.peek(0)))
		if !slices.Contains([]verb{verbSet, verbRemove, verbAdd, verbDelete}, v) {
			p.unexpected()
			break
		} else if slices.Contains(seen, v) {
			p.refuse(`The "%s" section can only be used once in an update expression;`, v)
		}
		seen = append(seen, v)
		p.take()
		for more := true; more; more = p.accept(",") {
			if path, a := p.path(), p.action(v); p.fault != "" {
				continue // as in a projection
			} else if fault := u.add(path, a); fault != "" {
				p.refuse("%s", fault)
			}
		}
	}
	return u
}

// action reads what follows a path.
func (p *parser) action(v verb) *action {
	a := &action{verb: v}
	switch v {
	case verbSet:
		p.expect("=")
		a.value = p.sum()
	case verbAdd:
		a.value.constant = p.constant()
		p.checkType(string(v), a.value.constant, append([]attr.Type{attr.TypeNumber}, setTypes...)...)
	case verbDelete:
		a.value.constant = p.constant()
		p.checkType(string(v), a.value.constant, setTypes...)
	}
	return a
}

func (p *parser) sum() term {
	left := p.term()
	if p.peek(0) != "+" && p.peek(0) != "-" {
		return left
	}
	p.operators++
	t := term{function: p.take(), args: []term{left, p.term()}}
	for _, arg := range t.args {
		p.checkType(t.function, arg.constant, attr.TypeNumber)
	}
	return t
}

func (p *parser) term() term {
	if p.peek(0) == "(" {
		p.openBracket()
		defer p.expect(")")
		return p.sum()
	} else if !p.atCall() {
		return term{operand: p.operand()}
	}
	p.operators++
	t := term{function: p.take(), args: list(p, p.term)}
	switch t.function {
	case ifNotExists:
		if t.args[0].path == nil {
			p.needsPath(t.function)
		}
	case listAppend:
		for _, arg := range t.args {
			p.checkType(t.function, arg.constant, attr.TypeList)
		}
	default:
		p.misplaced(t.function)
	}
	p.hasOperands(t.function, len(t.args), 2)
	return t
}

// Touched selects the paths that the update changes.
func (u *Update) Touched() *Projection { return &u.touched }

// Written selects the paths that the update changes, but does not remove.
func (u *Update) Written() *Projection { return &u.written }

// OnlyRemoves reports whether the update has actions, all of which remove attributes or members of sets.
// Any other update creates a missing item, even one without actions.
func (u *Update) OnlyRemoves() bool { return u.removes && !u.adds }

// Apply returns an item after the update. All operands are read from the item as it was before.
func (u *Update) Apply(item attr.Map) (attr.Map, error) {
	if item == nil {
		item = attr.Map{}
	}
	e := evaluation{item: item}
	v, err := e.change(&u.touched.paths, item, 0)
	if err != nil {
		return nil, err
	} else if result := v.(attr.Map); result.Size() <= attr.MaxItemSize {
		return result, nil
	}
	return nil, errTooLarge
}

// evaluation is one application of an update. It stops as soon as the result is certain to be too large,
// because a short expression can repeat a large value hundreds of times.
type evaluation struct {
	item     attr.Map
	written  int // bytes of the values that actions have made
	listed   int // bytes of the elements of the lists that SET has read, all of which end up in the item
	appended int // elements of the lists that list_append has made
}

// maxAppended leaves room for a few nested calls of list_append on the longest list.
const maxAppended = 4 * attr.MaxItemSize

// change returns what becomes of the value at a node of the tree, or nil if it goes.
func (e *evaluation) change(t *pathTree, old attr.Value, depth int) (attr.Value, error) {
	if t.action != nil {
		return e.act(t.action, old, depth)
	}
	m, isMap := old.(attr.Map)
	list, isList := old.(attr.List)
	if t.isList(depth) && isList {
		return e.changeList(t, list, depth)
	} else if t.isList(depth) || !isMap {
		return nil, errInvalidPath
	}
	changed := maps.Clone(m)
	for s, child := range t.children {
		v, err := e.change(child, m[s.name], depth+1)
		if err != nil {
			return nil, err
		} else if v == nil {
			delete(changed, s.name)
		} else {
			changed[s.name] = v
		}
	}
	return changed, nil
}

// changeList appends the values of indexes beyond the end, in their order.
func (e *evaluation) changeList(t *pathTree, list attr.List, depth int) (attr.Value, error) {
	changed := slices.Clone(list)
	for _, s := range t.steps() {
		v, err := e.change(t.children[s], s.in(list), depth+1)
		if err != nil {
			return nil, err
		} else if s.index < len(list) {
			changed[s.index] = v
		} else {
			changed = append(changed, v)
		}
	}
	return slices.DeleteFunc(changed, func(v attr.Value) bool { return v == nil }), nil
}

func (e *evaluation) act(a *action, old attr.Value, depth int) (v attr.Value, err error) {
	switch {
	case a.verb == verbSet:
		v, err = e.value(a.value)
	case a.verb == verbRemove, a.verb == verbDelete && old == nil:
	case old == nil:
		v = a.value.constant
	case old.Type() != a.value.constant.Type():
		err = errOperandType
	case a.verb == verbDelete:
		v = old.(attr.Set).Without(a.value.constant.(attr.Set))
	default:
		v, err = added(old, a.value.constant)
	}
	if err != nil || v == nil {
		return nil, err
	}
	e.written += attr.Size(v)
	if e.written > attr.MaxItemSize {
		return nil, errTooLarge
	} else if depth-1+attr.Depth(v) > attr.MaxDepth {
		return nil, attr.ErrTooDeep
	}
	return v, nil
}

// added is ADD for two numbers, sets or lists. Only AttributeUpdates can add lists.
func added(old, more attr.Value) (attr.Value, error) {
	switch old := old.(type) {
	case attr.Number:
		return old.Add(more.(attr.Number))
	case attr.Set:
		return old.Union(more.(attr.Set)), nil
	}
	first, second := old.(attr.List), more.(attr.List)
	return append(append(make(attr.List, 0, len(first)+len(second)), first...), second...), nil // slices.Concat allocates twice under the race detector
}

// read counts an operand. Otherwise list_append could repeat one large element until even measuring the result takes seconds.
func (e *evaluation) read(v attr.Value) (attr.Value, error) {
	if v.Type() == attr.TypeList {
		e.listed += attr.Size(v) - attr.Size(attr.List{})
	}
	if e.listed > attr.MaxItemSize {
		return nil, errTooLarge
	}
	return v, nil
}

func (e *evaluation) value(t term) (attr.Value, error) {
	switch t.function {
	case ifNotExists:
		if v := t.args[0].in(e.item); v != nil {
			return e.read(v)
		}
		return e.value(t.args[1])
	case "":
		if v := t.in(e.item); v != nil {
			return e.read(v)
		}
		return nil, errMissingOperand
	}
	a, err := e.value(t.args[0])
	if err != nil {
		return nil, err
	}
	b, err := e.value(t.args[1])
	if err != nil {
		return nil, err
	}
	wanted := attr.TypeNumber
	if t.function == listAppend {
		wanted = attr.TypeList
	}
	switch {
	case a.Type() != wanted || b.Type() != wanted:
		return nil, errOperandType
	case t.function == "-":
		return a.(attr.Number).Sub(b.(attr.Number))
	case t.function == listAppend:
		e.appended += len(a.(attr.List)) + len(b.(attr.List))
		if e.appended > maxAppended {
			return nil, errTooLarge
		}
	}
	return added(a, b)
}

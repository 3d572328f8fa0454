package expr

import (
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// Operator is an operator or function of a condition, as it is written.
type Operator string

// The operators that a key condition may have.
const (
	Equal          Operator = "="
	Less           Operator = "<"
	LessOrEqual    Operator = "<="
	Greater        Operator = ">"
	GreaterOrEqual Operator = ">="
	Between        Operator = "BETWEEN"
	BeginsWith     Operator = "begins_with"
)

const (
	notEqual  Operator = "<>"
	in        Operator = "IN"
	and       Operator = "AND"
	or        Operator = "OR"
	not       Operator = "NOT"
	exists    Operator = "attribute_exists"
	notExists Operator = "attribute_not_exists"
	hasType   Operator = "attribute_type"
	contains  Operator = "contains"
)

// Condition is true or false of an item. The nil Condition is true.
type Condition struct {
	operator Operator
	terms    []*Condition // of AND, OR and NOT
	operands []operand    // of the others
}

// operand is a constant or a path, or the size of one. The parser replaces a constant by its size.
type operand struct {
	constant attr.Value
	path     path
	size     bool
}

// in returns the operand's value, before any function.
func (o operand) in(item attr.Map) attr.Value {
	if o.constant != nil {
		return o.constant
	}
	return o.path.in(item)
}

// maxWork allows about 80 passes over the longest string, or one over the longest list.
const maxWork = 32 << 20

const tooExpensive = "The expression compares or searches large values too often"

// work counts what one evaluation reads, in the bytes of attr.Footprint, because a short condition can name a large value
// two thousand times. Once it exceeds maxWork, its methods return at once, with results that mean nothing.
type work int64

func (w *work) exceeded() bool { return *w > maxWork }

// read counts some passes over a value, and reports whether they are within the limit.
func (w *work) read(v attr.Value, passes int) bool {
	if !w.exceeded() {
		*w += work(attr.Footprint(v)) * work(passes)
	}
	return !w.exceeded()
}

func (w *work) value(o operand, item attr.Map) attr.Value {
	if o.size && o.constant == nil {
		return w.sizeOf(o.in(item))
	}
	return o.in(item)
}

// sizeOf is the function size. It returns nil for a value that has none.
func (w *work) sizeOf(v attr.Value) attr.Value {
	var n int
	switch v := v.(type) {
	case attr.String:
		if !w.read(v, 1) {
			return nil
		}
		for _, r := range v {
			n += utf16.RuneLen(r)
		}
	case attr.Binary:
		n = len(v)
	case attr.Set:
		n = len(v.Members)
	case attr.List:
		n = len(v)
	case attr.Map:
		n = len(v)
	default:
		return nil
	}
	return attr.Int(int64(n))
}

// Evaluate reports whether the condition is true of an item, or refuses one that takes too much work. A missing item has no attributes.
func (c *Condition) Evaluate(item attr.Map) (bool, error) {
	var w work
	holds := w.holds(c, item)
	if w.exceeded() {
		return false, apierr.Invalid(tooExpensive)
	}
	return holds, nil
}

func (w *work) holds(c *Condition, item attr.Map) bool {
	if c == nil {
		return true
	}
	switch c.operator {
	case and:
		return !slices.ContainsFunc(c.terms, func(term *Condition) bool { return !w.holds(term, item) })
	case or:
		return slices.ContainsFunc(c.terms, func(term *Condition) bool { return w.holds(term, item) })
	case not:
		return !w.holds(c.terms[0], item)
	}
	v, rest := w.value(c.operands[0], item), c.operands[1:]
	switch c.operator {
	case exists:
		return v != nil
	case notExists:
		return v == nil
	case in:
		return slices.ContainsFunc(rest, func(o operand) bool { return w.relates(v, Equal, w.value(o, item)) })
	case Between:
		return w.relates(v, GreaterOrEqual, w.value(rest[0], item)) && w.relates(v, LessOrEqual, w.value(rest[1], item))
	}
	return w.relates(v, c.operator, w.value(rest[0], item))
}

// relates counts the worst case of the function of that name, and calls it. The second operand bounds the work of a
// comparison. A search reads the first, and in a string it may compare the second at every position.
func (w *work) relates(a attr.Value, operator Operator, b attr.Value) bool {
	const comparedAtOnce = 64 // bytes, in about the time of one step of a search
	if a == nil || b == nil {
		return relates(a, operator, b)
	}
	if _, isSet := a.(attr.Set); operator == contains && !isSet {
		text, _ := attr.Scalar(a)
		part, _ := attr.Scalar(b)
		w.read(a, 1+max(0, min(len(part), len(text)-len(part)))/comparedAtOnce)
	} else if a.Type() == b.Type() {
		w.read(b, 1)
	}
	return !w.exceeded() && relates(a, operator, b)
}

// relates evaluates an operator with two operands. A missing value is unequal to all, and has no other relation.
func relates(a attr.Value, operator Operator, b attr.Value) bool {
	if a == nil || b == nil {
		return operator == notEqual
	}
	switch operator {
	case Equal:
		return attr.Equal(a, b)
	case notEqual:
		return !attr.Equal(a, b)
	case hasType:
		return attr.Equal(attr.String(a.Type()), b)
	}
	if set, ok := a.(attr.Set); ok {
		return operator == contains && set.Has(b)
	} else if list, ok := a.(attr.List); ok {
		return operator == contains && slices.ContainsFunc(list, func(element attr.Value) bool { return attr.Equal(element, b) })
	}
	x, ordered := attr.Scalar(a)
	y, _ := attr.Scalar(b)
	if !ordered || a.Type() != b.Type() {
		return false
	}
	switch operator {
	case Less:
		return x < y
	case LessOrEqual:
		return x <= y
	case Greater:
		return x > y
	case GreaterOrEqual:
		return x >= y
	case BeginsWith:
		return a.Type() != attr.TypeNumber && strings.HasPrefix(x, y)
	}
	return a.Type() != attr.TypeNumber && strings.Contains(x, y)
}

// Attributes returns the names of the item's own attributes that the condition reads, perhaps repeatedly.
func (c *Condition) Attributes() (names []string) {
	if c == nil {
		return nil
	}
	for _, term := range c.terms {
		names = append(names, term.Attributes()...)
	}
	for _, o := range c.operands {
		if o.path != nil {
			names = append(names, o.path[0].name)
		}
	}
	return names
}

// KeyTerm compares an attribute with one constant, or with the two of Between.
type KeyTerm struct {
	Attribute string
	Operator  Operator
	Values    []attr.Value
}

// mirrored has the operators of a key condition that compare, each with the one that takes its operands the other way round.
var mirrored = map[Operator]Operator{Equal: Equal, Less: Greater, LessOrEqual: GreaterOrEqual, Greater: Less, GreaterOrEqual: LessOrEqual}

// KeyTerms returns the terms of a key condition, which must all hold, or the reason why c is none.
func (c *Condition) KeyTerms() (terms []KeyTerm, _ error) {
	if c.operator == and {
		for _, term := range c.terms {
			more, err := term.KeyTerms()
			if err != nil {
				return nil, err
			}
			terms = append(terms, more...)
		}
		return terms, nil
	}
	operator, operands := c.operator, c.operands
	if mirrored[operator] == "" && operator != Between && operator != BeginsWith {
		return nil, apierr.Invalid("Invalid operator used in KeyConditionExpression: %s", operator)
	} else if mirrored[operator] != "" && operands[0].constant != nil {
		operator, operands = mirrored[operator], []operand{operands[1], operands[0]}
	}
	const invalid = "Invalid condition in KeyConditionExpression: "
	switch key := operands[0].path; {
	case slices.ContainsFunc(operands, func(o operand) bool { return o.size }):
		return nil, apierr.Invalid("KeyConditionExpressions cannot contain nested operations")
	case key == nil:
		return nil, apierr.Invalid(invalid+"%s operator must have the key attribute as its first operand", operator)
	case len(key) > 1:
		return nil, apierr.Invalid("KeyConditionExpressions cannot have conditions on nested attributes")
	}
	term := KeyTerm{Attribute: operands[0].path[0].name, Operator: operator}
	for _, o := range operands[1:] {
		if o.constant == nil {
			return nil, apierr.Invalid(invalid + "Multiple attribute names used in one condition")
		}
		term.Values = append(term.Values, o.constant)
	}
	return []KeyTerm{term}, nil
}

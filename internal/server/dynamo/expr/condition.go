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

// operand is a constant or a path, or the size of one.
type operand struct {
	constant attr.Value
	path     path
	size     bool
}

func (o operand) in(item attr.Map) attr.Value {
	v := o.constant
	if v == nil {
		v = o.path.in(item)
	}
	if o.size {
		return sizeOf(v)
	}
	return v
}

// sizeOf is the function size. It returns nil for a value that has none.
func sizeOf(v attr.Value) attr.Value {
	var n int
	switch v := v.(type) {
	case attr.String:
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

// Holds evaluates the condition. A missing item has no attributes.
func (c *Condition) Holds(item attr.Map) bool {
	if c == nil {
		return true
	}
	switch c.operator {
	case and:
		return !slices.ContainsFunc(c.terms, func(term *Condition) bool { return !term.Holds(item) })
	case or:
		return slices.ContainsFunc(c.terms, func(term *Condition) bool { return term.Holds(item) })
	case not:
		return !c.terms[0].Holds(item)
	}
	v, rest := c.operands[0].in(item), c.operands[1:]
	switch c.operator {
	case exists:
		return v != nil
	case notExists:
		return v == nil
	case in:
		return slices.ContainsFunc(rest, func(o operand) bool { return relates(v, Equal, o.in(item)) })
	case Between:
		return relates(v, GreaterOrEqual, rest[0].in(item)) && relates(v, LessOrEqual, rest[1].in(item))
	}
	return relates(v, c.operator, rest[0].in(item))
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

package expr

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// maxChoices bounds the list of IN.
const maxChoices = 100

var (
	comparators  = []Operator{Equal, notEqual, Less, LessOrEqual, Greater, GreaterOrEqual}
	orderedTypes = []attr.Type{attr.TypeString, attr.TypeNumber, attr.TypeBinary}
	sizedTypes   = append([]attr.Type{attr.TypeString, attr.TypeBinary, attr.TypeList, attr.TypeMap}, setTypes...)
	// predicates are the functions that are conditions, with the number of their operands.
	predicates = map[Operator]int{exists: 1, notExists: 1, hasType: 2, BeginsWith: 2, contains: 2}
)

func (p *parser) disjunction() *Condition { return p.joined(or, p.conjunction) }

func (p *parser) conjunction() *Condition { return p.joined(and, p.negation) }

// joined reads terms with an operator between them.
func (p *parser) joined(operator Operator, term func() *Condition) *Condition {
	terms := []*Condition{term()}
	for p.accept(string(operator)) {
		p.operators++
		terms = append(terms, term())
	}
	if len(terms) == 1 {
		return terms[0]
	}
	return &Condition{operator: operator, terms: terms}
}

func (p *parser) negation() *Condition {
	if p.peek(0) == "(" && !startsComparison(p.peek(p.tokens[p.at].span)) {
		p.openBracket()
		defer p.expect(")")
		return p.disjunction()
	}
	p.operators++
	if p.accept(string(not)) {
		return &Condition{operator: not, terms: []*Condition{p.negation()}}
	} else if p.atCall() && predicates[Operator(p.peek(0))] > 0 {
		return p.predicate()
	}
	return p.comparison()
}

// startsComparison reports whether a token can follow the first operand of a comparison.
func startsComparison(text string) bool {
	operator := Operator(strings.ToUpper(text))
	return slices.Contains(comparators, operator) || operator == Between || operator == in
}

// openBracket takes an opening bracket, and refuses one that only encloses another.
func (p *parser) openBracket() {
	if p.peek(1) == "(" && p.tokens[p.at+1].span == p.tokens[p.at].span-2 {
		p.refuse("The expression has redundant parentheses;")
	}
	p.take()
}

func (p *parser) comparison() *Condition {
	c := &Condition{operands: []operand{p.operand()}}
	if !startsComparison(p.peek(0)) {
		p.unexpected()
		return c
	}
	c.operator = Operator(strings.ToUpper(p.take()))
	switch c.operator {
	case in:
		c.operands = append(c.operands, list(p, p.operand)...)
		if choices := len(c.operands) - 1; choices > maxChoices {
			p.refuse("The IN operator is provided with too many operands; number of operands: %d", choices)
		}
		return c
	case Between:
		low := p.operand()
		p.expect(string(and))
		c.operands = append(c.operands, low, p.operand())
	default:
		c.operands = append(c.operands, p.operand())
		p.checkDistinct(c)
	}
	if c.operator != Equal && c.operator != notEqual {
		for _, o := range c.operands {
			p.checkType(string(c.operator), o.constant, orderedTypes...)
		}
	}
	if fault := c.checkBounds(); fault != "" {
		p.refuse("%s", fault)
	}
	return c
}

// checkBounds returns what is wrong with the constant bounds of BETWEEN, if anything.
func (c *Condition) checkBounds() (fault string) {
	if c.operator != Between {
		return ""
	}
	switch low, high := c.operands[1].constant, c.operands[2].constant; {
	case low == nil || high == nil:
	case low.Type() != high.Type():
		return "The BETWEEN operator requires same data type for lower and upper bounds"
	case relates(low, Greater, high):
		return "The BETWEEN operator requires upper bound to be greater than or equal to lower bound"
	}
	return ""
}

// checkDistinct refuses a path that is compared with itself.
func (p *parser) checkDistinct(c *Condition) {
	a, b := c.operands[0], c.operands[1]
	if a.path != nil && a.size == b.size && slices.Equal(a.path, b.path) {
		p.refuse("The first operand must be distinct from the remaining operands for this operator or function; operator: %s, first operand: %v", c.operator, a.path)
	}
}

func (p *parser) predicate() *Condition {
	name := p.take()
	c := &Condition{operator: Operator(name), operands: list(p, p.operand)}
	if startsComparison(p.peek(0)) {
		p.misplaced(name)
		p.at = len(p.tokens) - 1
	}
	if !p.hasOperands(name, len(c.operands), predicates[c.operator]) {
		return c
	}
	switch first := c.operands[0]; c.operator {
	case exists, notExists:
		if first.path == nil || first.size {
			p.needsPath(name)
		}
		return c
	case BeginsWith:
		for _, o := range c.operands {
			p.checkType(name, o.constant, attr.TypeString, attr.TypeBinary)
		}
	case hasType:
		p.checkType(name, c.operands[1].constant, attr.TypeString)
		if given, ok := c.operands[1].constant.(attr.String); ok && !slices.Contains(attr.Types, attr.Type(given)) {
			p.refuse("Invalid attribute type name found; type: %s, valid types: {B,NULL,SS,BOOL,L,BS,N,NS,S,M}", given)
		}
	}
	p.checkDistinct(c)
	return c
}

func (p *parser) needsPath(function string) {
	p.refuse("Operator or function requires a document path; operator or function: %s", function)
}

// misplaced refuses a function that does not exist, or not at this place.
func (p *parser) misplaced(function string) {
	if predicates[Operator(function)] == 0 && !slices.Contains([]string{"size", ifNotExists, listAppend}, function) {
		p.refuse("Invalid function name; function: %s", function)
	}
	p.refuse("The function is not allowed to be used this way in an expression; function: %s", function)
}

func (p *parser) operand() operand {
	switch {
	case p.peek(0) == "(":
		p.openBracket()
		defer p.expect(")")
		return p.operand()
	case p.atPlaceholder(':'):
		return operand{constant: p.constant()}
	case !p.atCall():
		return operand{path: p.path()}
	}
	p.operators++
	name := p.take()
	operands := list(p, p.operand)
	o := operands[0]
	if name != "size" || o.size {
		p.misplaced(name)
		if !startsComparison(p.peek(0)) { // it stands for a condition, and that fault is the one to report
			p.syntaxError = cmp.Or(p.syntaxError, p.fault)
		}
	}
	p.hasOperands(name, len(operands), 1)
	if o.constant != nil {
		p.checkType(name, o.constant, sizedTypes...)
		o.constant = p.work.sizeOf(o.constant)
	}
	o.size = true
	return o
}

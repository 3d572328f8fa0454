package expr

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

const (
	maxExpression = 4096 // bytes, which also bounds the parser's recursion
	maxOperators  = 300  // and functions, in one expression
)

// token is a word, a placeholder, an operator or any other character. The last has no text.
type token struct {
	text  string
	start int
	span  int // of an opening bracket: the tokens from it to the one that closes it, or 0 if none does
}

// wordLength counts the letters, digits and underscores with which s begins.
func wordLength(s string) (n int) {
	for n < len(s) && (isLetter(s[n]) || isDigit(s[n]) || s[n] == '_') {
		n++
	}
	return n
}

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func tokenize(text string) (tokens []token) {
	var open []int // the places of the brackets that are not closed yet
	for rest := text; ; {
		rest = strings.TrimLeft(rest, " \t\r\n")
		length := wordLength(rest)
		switch {
		case rest == "":
			return append(tokens, token{start: len(text)})
		case rest[0] == '(':
			length, open = 1, append(open, len(tokens))
		case rest[0] == ')' && len(open) > 0:
			at := open[len(open)-1]
			length, open, tokens[at].span = 1, open[:len(open)-1], len(tokens)-at+1
		case rest[0] == '#' || rest[0] == ':':
			length = 1 + wordLength(rest[1:])
		case strings.HasPrefix(rest, "<>"), strings.HasPrefix(rest, "<="), strings.HasPrefix(rest, ">="):
			length = 2
		case length == 0:
			_, length = utf8.DecodeRuneInString(rest)
		}
		tokens, rest = append(tokens, token{text: rest[:length], start: len(text) - len(rest)}), rest[length:]
	}
}

// parser reads one expression by recursive descent. It goes on after a fault in the meaning, because a
// syntax error anywhere is reported first. After a syntax error it stands at the end, so every rule returns.
type parser struct {
	env       *Env
	text      string
	tokens    []token
	at        int
	operators int
	work      work // on constants

	syntaxError, fault string // the first of each
}

func parse[T any](e *Env, parameter, text string, rule func(*parser) *T) (*T, error) {
	if len(text) > maxExpression {
		return nil, apierr.Invalid("Invalid %s: Expression size has exceeded the maximum allowed size; expression size: %d", parameter, len(text))
	}
	p := &parser{env: e, text: text, tokens: tokenize(text)}
	if len(p.tokens) == 1 {
		return nil, apierr.Invalid("Invalid %s: The expression can not be empty;", parameter)
	}
	result := rule(p)
	if p.peek(0) != "" {
		p.unexpected()
	}
	if p.operators > maxOperators {
		p.refuse("The expression contains too many operators; operator count: %d", p.operators)
	}
	if p.work.exceeded() {
		p.refuse(tooExpensive)
	}
	if message := cmp.Or(p.syntaxError, p.fault); message != "" {
		return nil, apierr.Invalid("Invalid %s: %s", parameter, message)
	}
	return result, nil
}

// peek returns the text of the token that comes after skipping some.
func (p *parser) peek(skip int) string { return p.tokens[min(p.at+skip, len(p.tokens)-1)].text }

// take returns the next token's text, and moves on unless it is the end.
func (p *parser) take() string {
	text := p.peek(0)
	p.at = min(p.at+1, len(p.tokens)-1)
	return text
}

// accept takes the next token if it is a keyword or symbol.
func (p *parser) accept(text string) bool {
	found := strings.EqualFold(p.peek(0), text)
	if found {
		p.take()
	}
	return found
}

func (p *parser) expect(text string) {
	if !p.accept(text) {
		p.unexpected()
	}
}

// unexpected reports the next token as a syntax error.
func (p *parser) unexpected() {
	if p.syntaxError == "" {
		before, after := p.tokens[max(p.at-1, 0)], p.tokens[min(p.at+1, len(p.tokens)-1)]
		p.syntaxError = fmt.Sprintf(`Syntax error; token: "%s", near: "%s"`, cmp.Or(p.peek(0), "<EOF>"), p.text[before.start:after.start+len(after.text)])
	}
	p.at = len(p.tokens) - 1
}

func (p *parser) refuse(format string, args ...any) {
	if p.fault == "" {
		p.fault = fmt.Sprintf(format, args...)
	}
}

// checkType refuses a constant operand that has none of some types. v is nil for any other operand.
func (p *parser) checkType(operator string, v attr.Value, allowed ...attr.Type) {
	if v != nil && !slices.Contains(allowed, v.Type()) {
		p.refuse("Incorrect operand type for operator or function; operator or function: %s, operand type: %s", operator, v.Type())
	}
}

// atCall reports whether a function's name comes next.
func (p *parser) atCall() bool { return p.atName() && p.peek(1) == "(" }

// keywords can never be the name of an attribute or function.
var keywords = []string{"AND", "OR", "NOT", "BETWEEN", "IN", "SET", "ADD", "DELETE"}

func (p *parser) atName() bool {
	text := p.peek(0)
	return text != "" && isLetter(text[0]) && !slices.Contains(keywords, strings.ToUpper(text))
}

func (p *parser) atPlaceholder(mark byte) bool { return len(p.peek(0)) > 1 && p.peek(0)[0] == mark }

// list reads the elements between brackets.
func list[T any](p *parser, element func() T) (all []T) {
	p.expect("(")
	for more := true; more; more = p.accept(",") {
		all = append(all, element())
	}
	p.expect(")")
	return all
}

// hasOperands refuses a call with another number of operands than want.
func (p *parser) hasOperands(function string, got, want int) bool {
	if got != want {
		p.refuse("Incorrect number of operands for operator or function; operator or function: %s, number of operands: %d", function, got)
	}
	return got == want
}

// constant reads a value's placeholder. The result is never nil.
func (p *parser) constant() attr.Value {
	if !p.atPlaceholder(':') {
		p.unexpected()
		return attr.Null{}
	}
	key := p.take()
	v := p.env.values[key]
	if v == nil {
		p.refuse("An expression attribute value used in expression is not defined; attribute value: %s", key)
		return attr.Null{}
	}
	p.env.used[key] = true
	return v
}

func (p *parser) path() path {
	steps := path{{name: p.name()}}
	for {
		switch {
		case p.accept("."):
			steps = append(steps, step{name: p.name()})
		case p.accept("["):
			steps = append(steps, step{index: p.index()})
			p.expect("]")
		default:
			if len(steps) > attr.MaxDepth {
				p.refuse("The document path has too many nesting levels; nesting levels: %d", len(steps))
			}
			return steps
		}
	}
}

// name reads an attribute's name or its placeholder. The result is never empty.
func (p *parser) name() string {
	switch text := p.peek(0); {
	case p.atPlaceholder('#') && p.env.names[text] == "":
		p.refuse("An expression attribute name used in the document path is not defined; attribute name: %s", text)
	case p.atPlaceholder('#'):
		p.env.used[text] = true
		return p.env.names[p.take()]
	case !p.atName():
		p.unexpected()
		return "?"
	case isReserved(text):
		p.refuse("Attribute name is a reserved keyword; reserved keyword: %s", text)
	}
	return p.take()
}

func (p *parser) index() int {
	text := p.peek(0)
	if text == "" || strings.Trim(text, "0123456789") != "" {
		p.unexpected()
		return 0
	}
	index, err := strconv.ParseInt(p.take(), 10, 32)
	if err != nil {
		p.refuse("List index is not within the allowable range; index: [%s]", text)
	}
	return int(index)
}

package txntext

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/kv"
)

// MaxText bounds the input, in bytes. Escapes make it longer than the transaction.
const MaxText = 8 << 20

const maxWords = 64 // of one operation, with its flags

// Flags is what the flags of a line say beside its comparison or operation.
type Flags struct {
	Store    txnparts.Store
	Warnings []string
}

// Parser says how to read a transaction.
type Parser struct {
	// Op makes an operation of the words of a line, of which there is at least one.
	Op func(words []string) (kv.Op, Flags, error)
	// Compare reads the words that follow a comparison, of which there may be none.
	Compare func(words []string) (Flags, error)

	Prompt func(string) // is told the title of each section; may be nil
	Warn   func(string) // is told the warnings of each line; may be nil
	ToEOF  bool         // read past the third blank line, and reject any text there
}

// Parse reads one transaction. An input that exceeds a limit gives an advice.Error.
func (p Parser) Parse(in io.Reader) (txn txnparts.Txn, err error) {
	if in = input.Limit(in, MaxText); p.Prompt == nil || p.ToEOF { // whoever answers prompts must not wait for three bytes
		in = input.Text(in, nil)
	}
	lines := input.NewLines(in, MaxText)
	number, eof := 0, false
	part := func(title string, each func(line string) (warnings []string, _ error)) error {
		if p.Prompt != nil && title != "" {
			p.Prompt(title)
		}
		for count := 1; ; count++ {
			line, err := lines.Next()
			number++
			eof = err == io.EOF
			text := strings.TrimSpace(string(line))
			switch _, large := errors.AsType[input.LimitError](err); {
			case large:
				return advice.Refuse("split the transaction", "the input is %v", err)
			case err != nil && err != io.EOF:
				return err
			case text == "":
				return nil
			case count > kv.TxnOpsCeiling:
				return advice.Refuse("split the transaction", "line %d: %v", number, kv.CodeTooManyOps)
			}
			warnings, bad := each(text)
			if p.Warn != nil && len(warnings) > 0 {
				p.Warn(fmt.Sprintf("line %d: %s", number, strings.Join(warnings, "; ")))
			}
			if bad != nil {
				return lineError(number, text, bad)
			}
		}
	}
	err = part("compares:", func(line string) ([]string, error) { return p.addCompare(&txn, line) })
	if err == nil {
		err = part("success requests (get, put, del):", func(line string) ([]string, error) { return p.addOp(txn.Then, line) })
	}
	if err == nil {
		err = part("failure requests (get, put, del):", func(line string) ([]string, error) { return p.addOp(txn.Else, line) })
	}
	for p.ToEOF && !eof && err == nil {
		err = part("", func(line string) ([]string, error) {
			return nil, fmt.Errorf("unexpected text %.80q after the third blank line, which ends the transaction", line)
		})
	}
	return txn, err
}

func lineError(number int, text string, err error) error {
	if limit, ok := errors.AsType[*advice.Error](err); ok {
		return advice.Refuse(limit.Next, "line %d: %.500s", number, limit.Cause)
	} else if strings.Contains(text, "\r") {
		return fmt.Errorf("line %d contains a carriage return: end lines with LF or CRLF", number)
	}
	return fmt.Errorf("line %d: %.500s", number, err)
}

func (p Parser) addCompare(txn *txnparts.Txn, line string) (warnings []string, _ error) {
	c, rest, err := parseCompare(line)
	if err != nil {
		return nil, err
	}
	words, err := split(rest)
	if err != nil {
		return nil, err
	}
	flags, err := p.Compare(words)
	if err != nil {
		return nil, err
	}
	return flags.Warnings, txn.If(flags.Store, c)
}

func (p Parser) addOp(add func(txnparts.Store, kv.Op) error, line string) (warnings []string, _ error) {
	words, err := split(line)
	if err != nil {
		return nil, err
	}
	op, flags, err := p.Op(words)
	if err != nil {
		return nil, err
	}
	return flags.Warnings, add(flags.Store, op)
}

var compareTargets = map[string]kv.Target{
	"ver": kv.TargetVersion, "version": kv.TargetVersion, "c": kv.TargetCreate, "create": kv.TargetCreate,
	"m": kv.TargetMod, "mod": kv.TargetMod, "val": kv.TargetValue, "value": kv.TargetValue,
}

var relations = map[string]kv.Relation{"=": kv.Equal, "!=": kv.NotEqual, "<": kv.Less, ">": kv.Greater}

// parseCompare reads a line such as mod("key") > "0", and returns the flags that follow.
func parseCompare(line string) (c kv.Compare, flags string, err error) {
	name, rest, ok := strings.Cut(line, "(")
	if !ok {
		return c, "", fmt.Errorf("invalid comparison %.80q: missing (", line)
	}
	if c.Target, ok = compareTargets[strings.TrimSpace(name)]; !ok {
		return c, "", fmt.Errorf("invalid comparison %.80q: %.80q is not value, mod, create or version", line, strings.TrimSpace(name))
	}
	key, rest, err := quoted(rest)
	if err != nil {
		return c, "", fmt.Errorf("the key in %.80q: %w", line, err)
	}
	rest, ok = strings.CutPrefix(strings.TrimSpace(rest), ")")
	if !ok {
		return c, "", fmt.Errorf("%.80q: no ) after the key", line)
	}
	rest = strings.TrimSpace(rest)
	relation := rest[:min(len(rest), strings.IndexFunc(rest+" ", func(r rune) bool { return !strings.ContainsRune("=!<>", r) }))]
	if c.Relation, ok = relations[relation]; !ok {
		return c, "", fmt.Errorf("%.80q: %.80q is not =, !=, < or >", line, relation)
	}
	operand, rest, err := quoted(rest[len(relation):])
	if err != nil {
		return c, "", fmt.Errorf("the operand in %.80q: %w", line, err)
	}
	if flags = strings.TrimSpace(rest); flags != "" && !strings.HasPrefix(flags, "--") {
		return c, "", fmt.Errorf("%.80q: unexpected trailing text %.80q", line, flags)
	}
	c.Key = []byte(key)
	if c.Target == kv.TargetValue {
		c.Value = []byte(operand)
		return c, flags, nil
	}
	if c.Number, err = strconv.ParseInt(operand, 10, 64); err != nil {
		return c, "", fmt.Errorf("%.80q: %.80q is not a number", line, operand)
	}
	return c, flags, nil
}

// quoted takes a Go string literal from the beginning of s.
func quoted(s string) (value, rest string, err error) {
	s = strings.TrimSpace(s)
	literal, err := strconv.QuotedPrefix(s)
	if err != nil || literal[0] == '\'' {
		return "", "", errors.New(`expected a string in "double quotes"`)
	}
	if literal[0] == '"' && !utf8.ValidString(literal) { // Unquote would substitute U+FFFD
		return "", "", errors.New(`the text is not UTF-8: save it as UTF-8, or write bytes as \xfc`)
	}
	value, err = strconv.Unquote(literal)
	return value, s[len(literal):], err
}

// split cuts a line into words. "Double" quotes enclose a Go string literal,
// 'single' ones anything as it is.
func split(line string) (words []string, err error) {
	for line = strings.TrimSpace(line); line != ""; line = strings.TrimSpace(line) {
		if len(words) == maxWords {
			return nil, fmt.Errorf("more than %d words: quote a value that contains spaces", maxWords)
		}
		switch line[0] {
		case '"':
			word, rest, err := quoted(line)
			if err != nil {
				return nil, fmt.Errorf("%.80s: %w", line, err)
			}
			words, line = append(words, word), rest
		case '\'':
			end := strings.IndexByte(line[1:], '\'')
			if end < 0 {
				return nil, fmt.Errorf("%.80s: the quote is not closed", line)
			}
			words, line = append(words, line[1:1+end]), line[end+2:]
		default:
			end := strings.IndexAny(line+" ", " \t")
			words, line = append(words, line[:end]), line[end:]
		}
	}
	return words, nil
}

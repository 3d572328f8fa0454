package dynamo

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// What the parts of a request take once it is decoded and checked, in bytes. Ten bytes of a list of numbers become
// an attr.JSON of 160 and an attr.Value, so a request can take a hundred times its length.
const (
	textCopies      = 3   // of each byte, beside the body's own: unescaped, as a string, and in a digest or an answer
	elementBytes    = 352 // of an array, which is copied while it grows
	memberBytes     = 96  // of a set
	objectBytes     = 448 // of a field that can be a map, or an attribute in two maps; an invalid one takes its place too
	fieldBytes      = 64  // of any other field
	expressionBytes = 96  // for each byte of an expression
	pathStepBytes   = 512 // and for each step of its paths
	levelBytes      = 1024

	maxExpression = 4 << 10 // longer ones are not parsed
	maxNesting    = 400     // bounds the decoder's stack; items need about 70 levels
)

var errNestedTooDeeply = apierr.Invalid("The request is nested too deeply")

// reserveRequest reserves the memory that decoding a body will take, until the request ends.
func reserveRequest(ctx context.Context, body []byte) error {
	cost, depth := requestCost(body)
	if depth > maxNesting {
		return errNestedTooDeeply
	}
	held := memory.NewHold(ctx)
	return held.Set(cost)
}

// requestCost also returns the deepest nesting, and stops beyond maxNesting. The text need not be valid JSON.
func requestCost(text []byte) (cost, depth int) {
	var commaBytes [maxNesting + 2]uint16 // by level
	var name []byte                       // the last string
	var previous byte                     // the last character that is no white space
	level := 0
	for i := 0; i < len(text) && depth <= maxNesting; i++ {
		switch text[i] {
		case ' ', '\t', '\r', '\n':
			continue
		case '"':
			content := text[i+1 : i+1+stringLength(text[i+1:])]
			if previous == ':' && mayNameExpression(name) {
				cost += expressionCost(content)
			}
			name = content
			i += len(content) + 1
			previous = '"'
			continue
		case '{':
			level++
			commaBytes[level] = 0
			if previous == ':' && namesContent(name) { // an attribute may have such a name
				cost += objectBytes - fieldBytes
			}
		case '[':
			level++
			commaBytes[level] = elementBytes
			if previous == ':' && namesSet(name) {
				commaBytes[level] = memberBytes
			}
			cost += int(commaBytes[level])
		case '}', ']':
			level = max(level-1, 0)
		case ',':
			cost += int(commaBytes[level])
		case ':':
			cost += fieldCost(name)
		}
		previous = text[i]
		depth = max(depth, level)
	}
	const freeLevels = 8 // every call has stack for these
	return cost + textCopies*len(text) + levelBytes*max(depth-freeLevels, 0), depth
}

// stringLength returns the bytes before the quotation mark that ends a string, or all.
func stringLength(text []byte) int {
	for from := 0; ; {
		at := bytes.IndexByte(text[from:], '"')
		if at < 0 {
			return len(text)
		}
		part := text[from : from+at]
		if escapes := len(part) - len(bytes.TrimRight(part, `\`)); escapes%2 == 0 {
			return from + at
		}
		from += at + 1
	}
}

func fieldCost(name []byte) int {
	if namesContent(name) {
		return fieldBytes
	}
	return objectBytes
}

// namesContent reports whether a name is that of a type other than a map.
func namesContent(name []byte) bool {
	switch string(name) {
	case "S", "N", "B", "BOOL", "NULL", "L":
		return true
	}
	return namesSet(name)
}

func namesSet(name []byte) bool {
	return string(name) == "SS" || string(name) == "NS" || string(name) == "BS"
}

// mayNameExpression goes by the last letters, because the decoder accepts a name in any case and with escapes.
func mayNameExpression(name []byte) bool {
	const end = "ion"
	return len(name) >= len("Expression") && (bytes.EqualFold(name[len(name)-len(end):], []byte(end)) || bytes.IndexByte(name, '\\') >= 0)
}

func expressionCost(text []byte) int {
	steps := bytes.Count(text, []byte(".")) + bytes.Count(text, []byte("[")) + bytes.Count(text, []byte(","))
	return expressionBytes*min(len(text), maxExpression) + pathStepBytes*min(steps, maxExpression/2)
}

// answerCopies are those of an item's JSON: itself, the encoder's growing buffer, and the answer.
const answerCopies = 4

// answerItems encodes the items of one answer, and reserves their memory until the request ends.
type answerItems struct{ held memory.Hold }

func newAnswerItems(ctx context.Context) *answerItems { return &answerItems{memory.NewHold(ctx)} }

// encode returns nil for a missing item.
func (a *answerItems) encode(item attr.Map) (json.RawMessage, error) {
	if item == nil {
		return nil, nil
	}
	return a.marshal(item)
}

// marshal is encode for an item that exists.
func (a *answerItems) marshal[T attr.Item](item T) (json.RawMessage, error) {
	size := item.JSONSize()
	if err := a.held.Add(answerCopies * size); err != nil {
		return nil, err
	}
	return item.AppendJSON(make([]byte, 0, size)), nil
}

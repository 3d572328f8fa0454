package records

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
)

// maxHead is how many bytes detection looks at.
const maxHead = 64 << 10

var (
	// An export is recognized in any order of its fields.
	etcdctlStart = regexp.MustCompile(`^\s*\{\s*("(count|more)"\s*:\s*"?\w+"?\s*,\s*)*("header"\s*:\s*\{(\}\s*,|[^{}]*"(cluster_id|revision)")|"kvs"\s*:\s*\[)`)
	// Consul writes "flags" before the value, which may be longer than the head.
	consulStart = regexp.MustCompile(`^\s*\[\s*\{(\s*"(key|value)"\s*:\s*"([^"\\]|\\.)*"\s*,)*\s*"flags"\s*:\s*\d`)
	arrayStart  = regexp.MustCompile(`^\s*\[\s*(\{|\]\s*$)`)
	// DynamoDB's items begin with a field of an export or of a scan.
	itemsStart = regexp.MustCompile(`^\s*(\[\s*)?\{\s*"(Items?|Keys|Metadata|NewImage|OldImage|Count|ScannedCount|ConsumedCapacity|LastEvaluatedKey|NextToken|ResponseMetadata)"\s*:`)
	// An object that continues on the next line, or lines that end in CR alone.
	objectsStart = regexp.MustCompile(`^\s*\{([^\r\n]*[\r\n]\s*[",}]|[^\r\n]*\r[^\n])`)
	objectLine   = regexp.MustCompile(`^\s*\{\s*"(key|value)(64)?"\s*:.*\}\s*$`)
	// An item may have an attribute "key" too, but that is an object.
	pairStart = regexp.MustCompile(`^\{\s*"(key|value)(64)?"\s*:\s*"`)
	// The first line of any JSON format.
	jsonLine = regexp.MustCompile(`^(\[\s*)?(\{\s*(".*)?)?$`)
)

// detect returns the format of text, or "" if it recognizes none, without
// consuming anything. JSON Lines and CSV are recognized from a single line, so a
// slow producer's records are not held back.
func detect(text *bufio.Reader, o Options) (Format, csvLayout, error) {
	if o.Format != "" && o.Format != CSV {
		return o.Format, csvLayout{}, nil
	}
	first, hasJSON := true, false
	var above, latest []byte
	for line := range headLines(text) {
		above, latest = latest, line.text
		trimmed := bytes.TrimSpace(line.text)
		if len(trimmed) == 0 {
			continue
		}
		if !o.wantsCSV() {
			if first && bytes.HasPrefix(trimmed, []byte("$ion_1_0")) {
				return "", csvLayout{}, errors.New("the input is in Amazon Ion: export the table again with --export-format DYNAMODB_JSON")
			}
			hasJSON = hasJSON || jsonLine.Match(trimmed)
			if first && o.ExpectItems && o.KeyField == "" && (trimmed[0] == '{' || trimmed[0] == '[') && !pairStart.Match(trimmed) {
				return DynamoDB, csvLayout{}, nil
			}
			if !line.loneCR && objectLine.Match(trimmed) {
				return JSONLines, csvLayout{}, nil
			}
			if first && (trimmed[0] == '{' || trimmed[0] == '[') {
				if format := detectJSON(text, o.KeyField == ""); format != "" {
					return format, csvLayout{}, nil
				}
			}
		}
		if layout, found, err := findLayout(line, o); found || err != nil {
			layout.above = above
			return CSV, layout, err
		}
		first = false
	}
	if hasJSON { // below something else, such as a comment, whose line the parser will name
		return JSONLines, csvLayout{}, nil
	}
	if !o.wantsCSV() && o.KeyField == "" || first {
		return "", csvLayout{}, nil
	}
	if _, err := text.Peek(maxHead); err != nil && err != io.EOF {
		return "", csvLayout{}, err
	}
	if o.KeyField != "" {
		return "", csvLayout{}, fmt.Errorf("no JSON object, and no CSV header with the column %q in the first %d KiB: check --key-field, --separator and --encoding", o.KeyField, maxHead>>10)
	}
	key, value := o.columnNames()
	return "", csvLayout{}, fmt.Errorf("no CSV header with the columns %q and %q in the first %d KiB: check --key-column, --value-column, --separator and --encoding, or use --no-header", key, value, maxHead>>10)
}

// detectJSON tells the JSON formats apart, and with exports also those of etcdctl, Consul and DynamoDB.
func detectJSON(text *bufio.Reader, exports bool) Format {
	head, _ := text.Peek(maxHead) // the next read repeats the error
	switch {
	case exports && etcdctlStart.Match(head):
		return Etcdctl
	case exports && consulStart.Match(head):
		return Consul
	case exports && itemsStart.Match(head):
		return DynamoDB
	case arrayStart.Match(head), objectsStart.Match(head):
		return JSON
	case bytes.TrimSpace(head)[0] == '{':
		return JSONLines
	}
	return ""
}

// headLine is a line near the start of the input.
type headLine struct {
	text   []byte // without its line break
	offset int
	number int64
	loneCR bool // its line break is CR without LF
}

// headLines yields the lines within maxHead bytes, and waits for no more input
// than each needs.
func headLines(text *bufio.Reader) iter.Seq[headLine] {
	return func(yield func(headLine) bool) {
		line := headLine{number: 1}
		for end := 1; ; end++ {
			head, err := text.Peek(end)
			if err == nil && head[end-1] == '\r' {
				head, _ = text.Peek(end + 1)
				line.loneCR = len(head) > end && head[end] != '\n' && head[end] != '\r'
			}
			if err == nil && head[end-1] != '\n' && !line.loneCR {
				continue
			}
			line.text = bytes.Clone(bytes.TrimRight(head[line.offset:min(end, len(head))], "\r\n"))
			if !yield(line) || err != nil {
				return
			}
			line = headLine{offset: end, number: line.number + 1}
		}
	}
}

package doctor

import (
	"encoding/json/jsontext"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Logs name stored keys, because their owner needs to know which scan was costly or which row is damaged. A bundle
// is for strangers, and its logs may be from any release or program. So redactLog keeps only what it knows to be harmless:
//
//  1. Of a record in slog's text or JSON format, it keeps the values of plainFields, and those of proseFields without
//     their quotations, in which Tagma's errors name keys. It replaces every other value.
//  2. Of a crash, it keeps the stack without the arguments, and the message only if that is the runtime's.
//  3. It keeps systemd's lines and a command's last error as prose, and leaves out all other lines.
//
// For example, `msg="slow call" key=ann error="row \"ann\" is bad"` becomes `msg="slow call" key=REDACTED error="row REDACTED is bad"`.

const redacted = "REDACTED"

// plainFields never hold stored data. A user's name is not among them, because people type passwords into that field.
var plainFields = strings.Fields(`address after after_seq applied at budget bytes bytes_after bytes_before bytes_per_second
	charge client client_key compared convicted corrupt cost count dir dropped epoch expires fetched_bytes file first fit from group
	handler index invalid_token key_file keyspace kind last level limit lines lossy machine max_connections method ms_by_group
	new_cluster node nodes not_after not_before offset old_cluster omitted_since_last open_files_limit operation os outcome part path
	peer percent protocol replica root rows seq slot successor table task time time_left to took total_bytes upgrade version view wal_bytes`)

var proseFields = []string{"msg", "error", "cause", "reason", "next"}

// dataFields mark a record whose error may repeat stored data without quotes: that of a malformed row, or of a service's handler.
var dataFields = []string{"row", "handler"}

var (
	// collectorPrefix is what journalctl, Docker and kubectl put before a line.
	collectorPrefix = regexp.MustCompile(`^(?:[\w:+. @-]{1,150}\[\d+\]: |[\w.-]+ +\| |\[pod/\S+\] )?(?:\d{4}-\d\d-\d\dT[\d:.+Z-]+ )?`)

	proseLine = regexp.MustCompile(`^(?:tagma[a-z -]*: |goroutine \d+ .*:$|panic: runtime error: |fatal error: |SIG[A-Z]+: |\[signal )`)
	stackLine = regexp.MustCompile(`^(?:\s*\S+\.(?:go|s):\d+(?: \+0x[0-9a-f]+)?|created by \S+(?: in goroutine \d+)?$)`)
	stackCall = regexp.MustCompile(`^(panic|\S+\.\S+)\([^()]*\)$`)

	textField = regexp.MustCompile(`^([\w.]+)=("(?:[^"\\]|\\.)*"|[^" ]*)(?: |$)`)
	quotation = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	pebbleKey = regexp.MustCompile(`#(?:\d+|inf),[A-Z]+`) // follows a key that Pebble prints without quotes
)

// redactLog returns a log without stored keys and values, and the number of lines that it has left out.
func redactLog(log string) (kept []byte, omitted int) {
	for line := range strings.Lines(log) {
		line = strings.TrimRight(line, "\r\n")
		prefix := collectorPrefix.FindString(line)
		if text, known := redactLine(prefix, line[len(prefix):]); known {
			kept = append(kept, prefix+text+"\n"...)
		} else {
			omitted++
		}
	}
	return kept, omitted
}

func redactLine(prefix, line string) (text string, known bool) {
	switch {
	case strings.HasPrefix(line, "time="):
		return redactTextRecord(line)
	case strings.HasPrefix(line, "{"):
		return redactJSONRecord(line)
	case line == "", proseLine.MatchString(line), strings.HasSuffix(prefix, " systemd[1]: "):
		return redactProse(line), true
	case strings.HasPrefix(line, "panic: "):
		return "panic: " + redacted, true
	case stackCall.MatchString(line):
		return stackCall.ReplaceAllString(line, "$1(...)"), true
	}
	text = stackLine.FindString(line)
	return text, text != ""
}

func redactProse(text string) string {
	if pebbleKey.MatchString(text) {
		return redacted
	}
	if without := quotation.ReplaceAllString(text, redacted); !strings.Contains(without, `"`) {
		return without
	}
	before, _, _ := strings.Cut(text, `"`) // it is unknown which quote lacks its partner
	return before + redacted
}

// logField is a field of a record. The value is in the record's syntax.
type logField struct{ name, value string }

// redactFields replaces values in place, and reports whether the fields are those of a log, unlike those of an audit log.
func redactFields(fields []logField, quote func(string) string) (isLog bool) {
	has := func(names ...string) bool {
		return slices.ContainsFunc(fields, func(f logField) bool { return slices.Contains(names, f.name) })
	}
	aboutData := has(dataFields...)
	for i, f := range fields {
		switch {
		case slices.Contains(plainFields, f.name):
		case slices.Contains(proseFields, f.name) && (f.name == "msg" || !aboutData):
			text := unquote(f.value)
			if prose := redactProse(text); prose != text {
				fields[i].value = quote(prose)
			}
		default:
			fields[i].value = quote(redacted)
		}
	}
	return has("msg") || len(fields) > 0 && fields[0].name == "error" // the latter is a fatal error
}

// unquote decodes a string of Go or JSON, and returns any other value as it is.
func unquote(value string) string {
	if !strings.HasPrefix(value, `"`) {
		return value
	}
	if text, err := strconv.Unquote(value); err == nil {
		return text
	}
	return value // redactProse removes it whole
}

func redactTextRecord(line string) (text string, known bool) {
	var fields []logField
	for line != "" {
		match := textField.FindStringSubmatch(line)
		if match == nil {
			return "", false
		}
		fields, line = append(fields, logField{match[1], match[2]}), line[len(match[0]):]
	}
	known = redactFields(fields, func(text string) string {
		if text == redacted {
			return text
		}
		return strconv.Quote(text)
	})
	pairs := make([]string, len(fields))
	for i, f := range fields {
		pairs[i] = f.name + "=" + f.value
	}
	return strings.Join(pairs, " "), known
}

func redactJSONRecord(line string) (text string, known bool) {
	decoder := jsontext.NewDecoder(strings.NewReader(line), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if _, err := decoder.ReadToken(); err != nil {
		return "", false
	}
	var fields []logField
	for decoder.PeekKind() != '}' {
		token, err := decoder.ReadToken()
		if err != nil {
			return "", false
		}
		name := token.String()
		value, err := decoder.ReadValue()
		if err != nil {
			return "", false
		}
		fields = append(fields, logField{name, string(value)})
	}
	known = redactFields(fields, quoteJSON)
	pairs := make([]string, len(fields))
	for i, f := range fields {
		pairs[i] = quoteJSON(f.name) + ":" + f.value
	}
	return "{" + strings.Join(pairs, ",") + "}", known
}

func quoteJSON(text string) string {
	quoted, _ := jsontext.AppendQuote(nil, text) // it replaces invalid UTF-8, and reports that
	return string(quoted)
}

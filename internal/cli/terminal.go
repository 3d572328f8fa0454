package cli

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/tagma-db/tagma/internal/base/outcome"
)

// isControl reports whether a terminal may obey a character, or reorder text because of it.
func isControl(r rune) bool {
	return r != 0 && r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control)
}

// escapeControls writes control characters and invalid UTF-8 as Go escapes. It keeps
// line breaks and tabs.
func escapeControls(text string) string {
	var b strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if char := text[:size]; isControl(r) || r == utf8.RuneError && size == 1 {
			b.WriteString(strings.Trim(strconv.QuoteToASCII(char), `"`))
		} else {
			b.WriteString(char)
		}
		text = text[size:]
	}
	return b.String()
}

var escapeLayout = strings.NewReplacer("\n", `\n`, "\t", `\t`)

// escapeName also keeps a stored name from forging a line or a column.
func escapeName(name string) string { return escapeLayout.Replace(escapeControls(name)) }

func escapeNames(names []string) (escaped []string) {
	for _, name := range names {
		escaped = append(escaped, escapeName(name))
	}
	return escaped
}

// escapeJSONControls escapes the control characters that encoding/json leaves alone.
// They occur only inside strings, so the value stays the same.
func escapeJSONControls(text string) string {
	if !strings.ContainsFunc(text, isControl) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if isControl(r) {
			_, _ = fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

func isTerminal(w io.Writer) bool {
	f, ok := outcome.Direct(w).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

package shell

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// plain matches a word that no shell changes. Zsh expands one that begins with "=".
var plain = regexp.MustCompile(`^[\w@%+:,./-][\w@%+:,./=-]*$`)

// Word quotes text as one word. Text that would not survive being printed on one line of a
// terminal gets the form $'…', with escapes.
func Word(text string) string {
	switch {
	case plain.MatchString(text):
		return text
	case isPrintedAsItIs(text):
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	var escaped strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&escaped, `\x%02x`, b)
	}
	return "$'" + escaped.String() + "'"
}

// isPrintedAsItIs reports whether text is left alone by the printing of an error, which replaces
// unprintable characters and joins spaces. A backquote would seem to end the suggested command.
func isPrintedAsItIs(text string) bool {
	isSpecial := func(r rune) bool { return !unicode.IsPrint(r) || r == '`' }
	return utf8.ValidString(text) && !strings.ContainsFunc(text, isSpecial) && !strings.Contains(text, "  ")
}

// Path is Word for a path that a command must not take for a flag.
func Path(path string) string {
	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	return Word(path)
}

// Line quotes the words of a command, and joins them.
func Line(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Word(word)
	}
	return strings.Join(quoted, " ")
}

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

// endOfFlags is the word after which a command takes nothing for a flag.
const endOfFlags = " -- "

// Operand returns the end of a command line: a name as its argument, and flags that are quoted
// already, each after a space. A name that begins with a dash follows the flags and "--".
func Operand(name, flags string) string {
	if strings.HasPrefix(name, "-") {
		return strings.TrimPrefix(flags+endOfFlags, " ") + Word(name)
	}
	return Word(name) + flags
}

// quotedOrEndOfFlags matches whichever begins first, so that a "--" within quotes is passed over.
var quotedOrEndOfFlags = regexp.MustCompile(`'[^']*'|\\'|` + endOfFlags)

// CutFlags divides a command line where further flags belong: before its word "--", or else at its end.
func CutFlags(line string) (before, after string) {
	for _, at := range quotedOrEndOfFlags.FindAllStringIndex(line, -1) {
		if line[at[0]:at[1]] == endOfFlags {
			return line[:at[0]], line[at[0]:]
		}
	}
	return line, ""
}

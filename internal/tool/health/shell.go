package health

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	plainWord      = regexp.MustCompile(`^[\w./:@-]+$`)
	printableASCII = regexp.MustCompile(`^[ -~]*$`)
)

// ShellWord quotes text that an operator may paste into a shell. Clients choose the
// names of keyspaces.
func ShellWord(text string) string {
	switch {
	case plainWord.MatchString(text):
		return text
	case printableASCII.MatchString(text):
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	var escaped strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&escaped, `\x%02x`, b)
	}
	return "$'" + escaped.String() + "'"
}

// ShellPath is ShellWord for a path that a command must not take for a flag.
func ShellPath(path string) string {
	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	return ShellWord(path)
}

package s3

// AWS's config and credentials files have no specification, and the libraries for them disagree.
// Released builds have used two of those libraries, so this reader takes the syntax of both:
//
//	[profile backups]            # a comment
//	region: eu-west-1;a comment
//	aws_secret_access_key = a#b  ; the key is a#b
//	aws_session_token = `a #b`
//	credential_process = fetch \
//	  --json
//	s3 =
//	  addressing_style = path
//
// It interprets no value, so a setting that nobody asks for cannot be wrong.

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"syscall"

	"github.com/tagma-db/tagma/internal/base/input"
)

// maxInput bounds each file that AWS's settings name, and the output of a credential_process, in bytes.
const maxInput = 4 << 20

// readInput returns the text of such a file, whose lines may also end in a carriage return alone.
func readInput(path string) ([]byte, error) {
	text, err := input.ReadText(path, maxInput)
	if !bytes.ContainsRune(text, '\n') {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, err
}

// awsFile is the text of a well-formed config or credentials file.
type awsFile string

// value has both readings of a "#" or ";" that follows no space.
type value struct {
	whole string // it is part of the value, as in a secret
	word  string // it starts a comment, as after a region
}

// section has settings by their lower-case names. That of a nested one is "s3.addressing_style".
// The size of its file bounds it.
type section map[string]value

// readAWSFile takes a missing file for an empty one.
func readAWSFile(path string) (awsFile, error) {
	text, err := readInput(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return "", nil
	} else if err != nil {
		return "", inaccessible("correct the file, or name another with AWS_CONFIG_FILE or AWS_SHARED_CREDENTIALS_FILE", "cannot read AWS's configuration: %v", err)
	}
	f := awsFile(text)
	if err := f.scan(func(string) section { return nil }); err != nil {
		return "", inaccessible("correct the file", "%s is malformed: %v", path, err)
	}
	return f, nil
}

// section joins all sections of a name. It returns nil if there is none.
func (f awsFile) section(name string) (s section) {
	name = singleSpaced(name)
	_ = f.scan(func(header string) section { // readAWSFile has checked it
		if header != name {
			return nil
		} else if s == nil {
			s = section{}
		}
		return s
	})
	return s
}

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

var (
	headerPattern  = regexp.MustCompile(`^\[(.*?)\](?:[^\]]*$|\s*[#;])`)
	settingPattern = regexp.MustCompile(`^\w+\s*(=|: )`)
)

// scan stores the settings below each header in the section that open returns for it, unless that is nil.
// Its error does not quote the line, which may have a secret.
func (f awsFile) scan(open func(header string) section) error {
	var current section
	parent := "" // the last setting, if it has no value
	for rest := lines(f); rest != ""; {
		line, indent := rest.next()
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		} else if line[0] == '[' {
			if header := headerPattern.FindStringSubmatch(line); header != nil {
				current, parent = open(singleSpaced(header[1])), ""
				continue
			}
		}
		at, nested := strings.IndexAny(line, "=:"), parent != "" && indent > 0
		if at <= 0 || line[0] == '[' {
			if nested {
				continue
			}
			number := 1 + strings.Count(strings.TrimSuffix(string(f[:len(f)-len(rest)]), "\n"), "\n")
			return fmt.Errorf("it has a line that is neither [SECTION] nor KEY = VALUE (line %d)", number)
		}
		key, v := strings.ToLower(strings.Trim(line[:at], "\"` \t")), rest.value(line[at+1:], indent)
		if !nested {
			if parent = ""; v.word == "" {
				parent = key[:min(len(key), 64)] // it is copied for each nested setting
			}
		} else if current != nil && !namesCredentials(key) {
			key = parent + "." + key
		}
		if current != nil {
			current[key] = v
		}
	}
	return nil
}

// namesCredentials holds for the settings that belong to their profile however they are indented.
func namesCredentials(key string) bool {
	return strings.HasPrefix(key, "aws_") || strings.HasPrefix(key, "sso_") || key == "credential_process"
}

// lines is the unread part of a file.
type lines string

// next takes a line, and returns it without the space around it.
func (l *lines) next() (line string, indent int) {
	line, rest, _ := strings.Cut(string(*l), "\n")
	*l = lines(rest)
	return strings.TrimSpace(line), len(line) - len(strings.TrimLeft(line, " \t"))
}

// value reads what follows the "=" of a setting, and takes the lines that continue it.
func (l *lines) value(text string, indent int) value {
	trimmed := strings.TrimSpace(text)
	for _, quote := range []string{`"""`, "`"} {
		inside, quoted := strings.CutPrefix(trimmed, quote)
		if !quoted {
			continue
		} else if end := strings.LastIndex(inside, quote); end >= 0 {
			if after := withoutComment(inside[end+len(quote):], "#", ";"); after != "" { // such as a shell's `command` argument
				return value{trimmed, inside[:end]}
			}
			return value{inside[:end], inside[:end]}
		} else if more, rest, closed := strings.Cut(string(*l), quote); closed {
			*l = lines(rest)
			l.next()
			text = inside + "\n" + more
			return value{text, text}
		}
	}
	if strings.HasSuffix(trimmed, `\`) {
		text = l.join(text, indent)
	}
	return value{withoutComment(text, " #", " ;", "\t#", "\t;"), withoutComment(text, "#", ";")}
}

// join appends the next line in place of a final backslash, unless that line stands by itself, as after a Windows path.
func (l *lines) join(text string, indent int) string {
	var joined strings.Builder
	for strings.HasSuffix(text, `\`) {
		rest := *l
		line, deeper := rest.next()
		if line == "" || strings.ContainsAny(line[:1], "[#;") || deeper <= indent && settingPattern.MatchString(line) {
			break
		}
		joined.WriteString(text[:len(text)-1])
		text, *l = line, rest
	}
	return joined.String() + text
}

// withoutComment also removes the space and the quotes around a value.
func withoutComment(text string, marks ...string) string {
	for _, mark := range marks {
		text, _, _ = strings.Cut(text, mark)
	}
	text = strings.TrimSpace(text)
	if n := len(text); n >= 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return text[1 : n-1]
	}
	return text
}

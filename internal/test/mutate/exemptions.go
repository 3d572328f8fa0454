package main

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// exemption is a line of a list that explains why a site needs no test. It has four fields, separated by tabs.
type exemption struct {
	where                        string // the list's name and line
	file, function, text, reason string
}

// origin is a note for the reader, which an edit elsewhere in the file may change.
var origin = regexp.MustCompile(` \(after \w*\)$`)

func subject(file, function, text string) string {
	return file + "\t" + function + "\t" + origin.ReplaceAllString(text, "")
}

func (e exemption) subject() string { return subject(e.file, e.function, e.text) }
func (s *site) subject() string     { return subject(s.file.name, s.function, s.label()) }

// readExemptions returns a list's entries. If the options select some packages, it leaves out the entries of the others.
func readExemptions(o options, m *module, name string, dirs []string) (list []exemption, err error) {
	text, err := m.read(name)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(text, "\n") {
		if strings.TrimSpace(line) == "" || line[0] == '#' {
			continue
		}
		where, fields := fmt.Sprintf("%s:%d", name, i+1), strings.Split(line, "\t")
		if len(fields) != 4 || slices.ContainsFunc(fields, func(f string) bool { return strings.TrimSpace(f) == "" }) {
			return nil, fmt.Errorf("%s: write a file, a function, a text and a reason, separated by tabs", where)
		}
		if !o.limited() || slices.Contains(dirs, path.Dir(fields[0])) {
			list = append(list, exemption{where, fields[0], fields[1], fields[2], fields[3]})
		}
	}
	return list, nil
}

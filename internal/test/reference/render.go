package reference

import (
	"fmt"
	"go/constant"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"text/template"
	"time"
)

// Render fills the template pages/NAME.tmpl with data. Besides those of text/template, it has these functions:
//
//   - value NAME is an integer constant. Count, size, duration and millis print an integer with its unit,
//     and mul and div calculate with two.
//   - describe NAME is a constant as a row with the fields Name, which is its value, and Doc, which is its comment.
//     A row's Summary is that comment up to its first semicolon.
//   - constants NAME is a row for each constant of its group, and enum NAME ARRAY takes their names from an array.
//   - fields NAME is a row for each JSON field of a struct.
//   - section DIRECTORY HEADING is a part of a package's comment.
//   - capital TEXT begins a text with a capital, and sentence TEXT also ends it with a period.
func Render[Data any](t testing.TB, name string, data Data) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), "internal/test/reference/pages", name+".tmpl"))
	if err != nil {
		t.Fatal(err)
	}
	page, err := render(newSource(root(t)), string(text), data)
	if err != nil {
		t.Fatalf("%s.tmpl: %v", name, err)
	}
	return page
}

var (
	// notProse matches actions, code, the targets of links, and names such as UTF-8.
	notProse = regexp.MustCompile("(?s){{.*?}}|`[^`]*`|\\]\\([^)]*\\)|[A-Z]-\\d+")
	// ownNumber matches a number other than the 0 and 1 of "group 0" and "f+1".
	ownNumber = regexp.MustCompile(`\b(\d[\d,.]*\d|[2-9]|1 (KiB|MiB|GiB|ms|s))\b`)
)

func render[Data any](s *source, text string, data Data) (string, error) {
	if number := ownNumber.FindString(notProse.ReplaceAllString(text, "")); number != "" {
		return "", fmt.Errorf("the number %s must come from the code", number)
	}
	parsed, err := template.New("page").Option("missingkey=error").Funcs(template.FuncMap{
		"value": s.integer, "count": count, "size": size, "duration": duration,
		"millis":   func(n int64) string { return duration(n * int64(time.Millisecond)) },
		"mul":      func(a, b int64) int64 { return a * b },
		"div":      func(a, b int64) int64 { return a / b },
		"describe": s.describe, "constants": s.constants, "enum": s.enum, "fields": s.fields,
		"section": s.section, "capital": capital, "sentence": sentence,
	}).Parse(text)
	if err != nil {
		return "", err
	}
	var page strings.Builder
	err = parsed.Execute(&page, data)
	return page.String(), err
}

func (s *source) integer(name string) (int64, error) {
	value, err := s.constant(name)
	if err != nil {
		return 0, err
	}
	n, exact := constant.Int64Val(constant.ToInt(value))
	if !exact {
		return 0, fmt.Errorf("%s is no integer", name)
	}
	return n, nil
}

// count separates the thousands.
func count(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", count(n/1000), n%1000)
}

// size is exact. It uses quarters of a MiB, and whole numbers of the other units.
func size(bytes int64) string {
	switch {
	case bytes >= 1<<30 && bytes%(1<<30) == 0:
		return count(bytes>>30) + " GiB"
	case bytes >= 1<<20 && bytes%(1<<18) == 0:
		return fmt.Sprintf("%g MiB", float64(bytes)/(1<<20))
	case bytes >= 1<<10 && bytes%(1<<10) == 0:
		return count(bytes>>10) + " KiB"
	}
	return count(bytes) + " bytes"
}

func duration(nanoseconds int64) string {
	switch d := time.Duration(nanoseconds); {
	case d > time.Hour && d%time.Hour == 0:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d > time.Minute && d%time.Minute == 0:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	case d >= time.Second:
		return fmt.Sprintf("%g s", d.Seconds())
	default:
		return fmt.Sprintf("%g ms", float64(d)/float64(time.Millisecond))
	}
}

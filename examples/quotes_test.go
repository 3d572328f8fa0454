package examples

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	quotation   = regexp.MustCompile("(?ms)^```go from=(\\S+)\n(.*?)^```$")
	indentation = regexp.MustCompile(`(?m)^\t+`)
)

// A block with the fence "go from=PATH" must be whole lines of that file, which may be indented further there.
func TestManualQuotesTheSource(t *testing.T) {
	root, quoted := os.DirFS(".."), 0
	lines := func(text string) string { return "\n" + indentation.ReplaceAllString(text, "") }
	err := fs.WalkDir(root, "docs", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(page) != ".md" {
			return err
		}
		text, err := fs.ReadFile(root, page)
		for _, block := range quotation.FindAllStringSubmatch(string(text), -1) {
			quoted++
			if source, err := fs.ReadFile(root, block[1]); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if !strings.Contains(lines(string(source)), lines(block[2])) {
				t.Errorf("%s does not contain this block of %s:\n%s", block[1], page, block[2])
			}
		}
		return err
	})
	if err != nil || quoted == 0 {
		t.Errorf("the manual has %d quotations, %v", quoted, err)
	}
}

package arch

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// history matches a numbered protocol version or a release.
var history = regexp.MustCompile(`(?i)\bprotocol(\s+versions?)?\s+\d|\bfirst[\s-]release|64d84da|357cff8`)

// upgradePages are the pages that may name them.
var upgradePages = []string{"docs/operating/upgrade.md", "docs/reference/release-notes.md", "docs/adr/0012-protocol-versions.md"}

// TestManualDescribesThePresent keeps older protocol versions and releases on the pages about upgrades.
func TestManualDescribesThePresent(t *testing.T) {
	tree, err := Load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range tree.Markdown {
		manual := page == "README.md" || strings.HasPrefix(page, "docs/")
		if !manual || slices.Contains(upgradePages, page) {
			continue
		}
		for _, found := range history.FindAllString(tree.texts[page], -1) {
			t.Errorf("%s mentions %q: describe the present, and move the rest to docs/reference/release-notes.md", page, found)
		}
	}
}

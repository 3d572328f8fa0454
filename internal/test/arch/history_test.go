package arch

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const changelog = "CHANGELOG.md"

// history matches a numbered protocol version or a release.
var history = regexp.MustCompile(`(?i)\bprotocol(\s+versions?)?\s+\d|\bfirst[\s-]release|\bv0\.[12]\b`)

// upgradePages are the pages under docs that may name them.
var upgradePages = []string{"docs/operating/upgrade.md", "docs/adr/0012-protocol-versions.md"}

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
			t.Errorf("%s mentions %q: describe the present, and move the rest to %s", page, found, changelog)
		}
	}
}

// releaseRow matches the start of a release's row in the changelog, with its name and its commit.
var releaseRow = regexp.MustCompile("(?m)^\\| (v[0-9.]+)[^|]* \\| `([0-9a-f]{7})[0-9a-f]*` \\|")

// TestReleasesGoByName keeps the commits of the releases in one table.
func TestReleasesGoByName(t *testing.T) {
	tree, err := Load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	rows := releaseRow.FindAllStringSubmatch(tree.texts[changelog], -1)
	if len(rows) < 8 {
		t.Fatalf("%s lists the commits of %d releases, want at least v0.1 to v0.8", changelog, len(rows))
	}
	for _, page := range tree.Markdown {
		for _, row := range rows {
			text, name, commit := tree.texts[page], row[1], row[2]
			if page == changelog {
				text = strings.Replace(text, row[0], "", 1)
			}
			if strings.Contains(text, commit) {
				t.Errorf("%s mentions commit %s: call it %s, because only the table in %s has the commits", page, commit, name, changelog)
			}
		}
	}
}

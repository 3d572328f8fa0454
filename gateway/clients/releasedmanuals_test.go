package clients

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A scriptStep is what the changelog tells a script to change, applied to one block of the released manual.
type scriptStep struct {
	where         string // the page and line in the release, as in "docs/start.md:12"
	before, after string
	gain          string
}

// scriptSteps may list only a change from which users gain.
var scriptSteps = []scriptStep{
	{"docs/guides/own-state-machine.md:218", "--operator shop/operator", "--operator shop/operator --spare-keys",
		"a restore creates no client key that nobody has asked for"},
	{"docs/guides/tables.md:138", "tagma get", "until tagma get --table orders ann/ --at 1s; do :; done; tagma get",
		"a time before the table existed is refused, where it gave no keys"},
}

// TestReleasedManuals runs the manual of the last release against this build, because users have made
// scripts of it. A block's fence states the exit code that the release's own TestManual required.
// The output is not compared, because its wording is no promise.
func TestReleasedManuals(t *testing.T) {
	testenv.LongTier(t)
	etcd := prepareManual(t)
	for name, pages := range releasedScenarios(t, compat.NewestRelease) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runScenario(t, pages, etcd, releasedBlocks)
		})
	}
}

var (
	scenarioTable = regexp.MustCompile(`(?ms)^var scenarios = .*?^}`)
	scenarioEntry = regexp.MustCompile(`"([^"]+)": +\{([^}]*)\}`)
	scenarioPage  = regexp.MustCompile(`[^"]+\.md`)
)

// releasedScenarios reads the variable scenarios from a release's source.
func releasedScenarios(t *testing.T, release compat.Release) map[string][]string {
	const file = "gateway/clients/guides_test.go"
	text, err := fs.ReadFile(os.DirFS(release.Source(t)), file)
	check(t, err)
	found := map[string][]string{}
	for _, entry := range scenarioEntry.FindAllStringSubmatch(scenarioTable.FindString(string(text)), -1) {
		found[entry[1]] = scenarioPage.FindAllString(entry[2], -1)
	}
	if len(found["demo"]) == 0 {
		t.Fatalf("%s of release %s has the scenarios %v, which lack the demo; adapt the patterns to that file", file, release, found)
	}
	return found
}

// releasedBlocks returns the blocks of a released page, without its expected output and with the steps applied.
func releasedBlocks(t *testing.T, page string) (blocks []platform.Block) {
	all, err := platform.CodeBlocks(os.DirFS(compat.NewestRelease.Source(t)), page)
	check(t, err)
	for _, b := range all {
		for _, s := range scriptSteps {
			if s.where == b.Where {
				t.Logf("%s needs a step, because %s", s.where, s.gain)
				b.Text = strings.Replace(b.Text, s.before, s.after, 1)
			}
		}
		if b.Fence != "text output" {
			blocks = append(blocks, b)
		}
	}
	return blocks
}

package clients

import (
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// An exception is a block of the released manual whose exit code has changed on purpose.
type exception struct {
	where  string // the page and line in the release, as in "docs/start.md:12"
	exit   int    // the exit code with this build
	reason string
}

// exceptions may list only a change from which users gain, and whose step is in the changelog.
var exceptions = []exception{}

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

// releasedBlocks returns the blocks of a released page, without its expected output and with the exceptions applied.
func releasedBlocks(t *testing.T, page string) (blocks []platform.Block) {
	all, err := platform.CodeBlocks(os.DirFS(compat.NewestRelease.Source(t)), page)
	check(t, err)
	for _, b := range all {
		for _, e := range exceptions {
			if e.where == b.Where {
				t.Logf("%s now exits with %d: %s", e.where, e.exit, e.reason)
				b.Fence = "sh exit=" + strconv.Itoa(e.exit)
			}
		}
		if b.Fence != "text output" {
			blocks = append(blocks, b)
		}
	}
	return blocks
}

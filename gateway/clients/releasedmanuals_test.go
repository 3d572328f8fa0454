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

// An exception is a block of a released manual whose exit code has changed on purpose.
type exception struct {
	release compat.Release
	where   string // the page and line in that release, as in "docs/start.md:12"
	exit    int    // the exit code with this build
	reason  string
}

// exceptions may list only a change that closes a security hole, prevents a loss of data, or brings back
// the behaviour of an earlier release.
var exceptions = []exception{
	{compat.Release6, "docs/operating/disaster-recovery.md:173", 0,
		"the printed rebuild leaves no spare keys with the clients' rights, so `client ls` prints no command to revoke them"},
}

// TestReleasedManuals runs the manuals of the releases since v0.5 against this build, because users have made
// scripts of them. A block's fence states the exit code that the release's own TestManual required.
// The output is not compared, because its wording is no promise.
func TestReleasedManuals(t *testing.T) {
	testenv.LongTier(t)
	etcd := prepareManual(t)
	for _, release := range compat.Releases()[4:] {
		t.Run(release.String(), func(t *testing.T) {
			for name, pages := range releasedScenarios(t, release) {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					runScenario(t, pages, etcd, func(t *testing.T, page string) []platform.Block { return releasedBlocks(t, release, page) })
				})
			}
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
func releasedBlocks(t *testing.T, release compat.Release, page string) (blocks []platform.Block) {
	all, err := platform.CodeBlocks(os.DirFS(release.Source(t)), page)
	check(t, err)
	for _, b := range all {
		for _, e := range exceptions {
			if e.release == release && e.where == b.Where {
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

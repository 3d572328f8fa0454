package surface

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// observer collects facts about a binary and its cluster.
type observer struct {
	t     *testing.T
	tagma string
	dir   string
	facts []string
}

func TestMain(m *testing.M) { testcluster.Main(m) }

func TestReleasedSurface(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	tagma := testcluster.Tagma(t)
	t.Run("protocol1", func(t *testing.T) { observeBasics(t, tagma) })
	t.Run("groups", func(t *testing.T) { observeGroups(t, tagma) })
	t.Run("operations", func(t *testing.T) { observeOperations(t, tagma) })
	t.Run("protocol4", func(t *testing.T) { observeProtocol4(t, tagma) })
	t.Run("protocol5", func(t *testing.T) { observeProtocol5(t, tagma) })
	t.Run("protocol6", func(t *testing.T) { observeProtocol6(t, tagma) })
	t.Run("protocol6-service", observeService)
}

// observeBasics covers what the first release had.
func observeBasics(t *testing.T, tagma string) {
	c := testcluster.NewCLI(t, tagma).Init(filepath.Join(t.TempDir(), "cluster"), 4, "--demo")
	c.StartAll(tagma)
	o, monitor := &observer{t: t, tagma: tagma, dir: c.Dir}, testport.Address(t)
	o.fill()
	c.Stop(2)
	c.Start(2, tagma, "--byzantine", "equivocate", "--monitor", monitor)
	o.evidenceCommands()
	o.keyCommands()
	o.accessCommands()
	o.monitorRoutes(monitor)
	o.gatewayRoutes()
	c.Stop(2)
	o.operatorCommands()
	c.Stop(0, 1, 3)
	o.offlineCommands()
	compat.Superset(t, "testdata/surface", o.facts)
}

// TestReleasedJSONTags covers the fields of files and of rare answers, by name only.
func TestReleasedJSONTags(t *testing.T) {
	var names []string
	tag := regexp.MustCompile(`json:"\w+`)
	check(t, testcluster.WalkCode(testcluster.Source(t), func(path string, _ fs.DirEntry, _ error) error {
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		source, err := os.ReadFile(path)
		for _, name := range tag.FindAll(source, -1) {
			names = append(names, string(name)+`"`)
		}
		return err
	}))
	compat.Superset(t, "testdata/tags", names)
}

func (o *observer) add(format string, args ...any) {
	o.facts = append(o.facts, fmt.Sprintf(format, args...))
}

// fields adds the path and type of every field of the JSON values in text.
func (o *observer) fields(subject string, text []byte) {
	for d := json.NewDecoder(bytes.NewReader(text)); ; {
		var value any
		if d.Decode(&value) != nil {
			return
		}
		o.walk(subject+": ", value)
	}
}

func (o *observer) walk(path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			if path == "status: .clients" { // its keys are the nodes that have answered in time
				name = "ID"
			}
			if name != "unavailable_ms" { // it is left out if a restore takes no measurable time; TestReleasedJSONTags has it
				o.walk(path+"."+name, field)
			}
		}
	case []any:
		o.add("%s array", path)
		for _, element := range value {
			if _, object := element.(map[string]any); object { // lists of scalars may be empty by chance
				o.walk(path+"[]", element)
			}
		}
	case float64:
		o.add("%s number", path)
	case string, bool:
		o.add("%s %T", path, value)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

package cli

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// sampleSettings are offered to every cluster setting, so that a range that narrows is noticed too.
var sampleSettings = strings.Fields("0 1 10 200 1000 10% on off east 100ms 2s 10m 1h 168h 4KiB 256KiB 1MiB 64MiB 8GiB 1TiB")

func TestReleasedClusterSettings(t *testing.T) {
	defaults, names := directory.FirstPolicy(protocol.Newest), []string{directory.QuotaSetting + "queue", directory.QuotaSetting + "default/tables/orders/*", directory.LegacyLoginsName}
	for _, s := range append(defaults.List(), defaults.LoginSettings()...) {
		names = append(names, s.Name)
	}
	var facts []string
	for _, name := range names {
		for _, value := range sampleSettings {
			if new(app).configSetCmd().ValidateArgs([]string{name, value}) == nil {
				facts = append(facts, fmt.Sprintf("config set %s %s", name, value))
			}
			g, err := founding.Plan("shop", false, []string{"127.0.0.1:7400"})
			if err != nil {
				t.Fatal(err)
			}
			if o := (founding.Options{Operators: 1, Settings: []string{name + "=" + value}}); o.Apply(g) == nil {
				facts = append(facts, fmt.Sprintf("init --set %s=%s", name, value))
			}
		}
	}
	compat.Superset(t, recorded+"settings", facts)
}

// sampleFor returns a value that the flag's type accepts.
func sampleFor(cmd *cobra.Command, name string) string {
	if cmd.Flag(name).Value.Type() == "duration" {
		return "1s"
	}
	return "1"
}

// takes reports whether a command sets a flag before it runs, from the environment or its configuration file.
func takes(cmd *cobra.Command, name string) bool {
	cmd.Flag(name).Changed = false
	_ = cmd.Root().PersistentPreRunE(cmd, nil) // it goes on to check how the flags combine
	return cmd.Flag(name).Changed
}

// eachCommand calls visit for every command, with the flags that it inherits.
func eachCommand(t *testing.T, visit func(*cobra.Command)) {
	for pending := (&app{out: io.Discard, err: io.Discard}).root().Commands(); len(pending) > 0; pending = append(pending[1:], pending[0].Commands()...) {
		if err := pending[0].ParseFlags(nil); err != nil {
			t.Fatal(err)
		}
		visit(pending[0])
	}
}

func TestReleasedConfigurationKeys(t *testing.T) {
	var facts []string
	eachCommand(t, func(cmd *cobra.Command) {
		if cmd.Flag(configFlag) == nil {
			return
		}
		for _, key := range slices.AppendSeq(flagNames(cmd), maps.Keys(etcdAliases)) {
			if key == configFlag || cmd.Flag(key) == nil {
				continue
			}
			if err := cmd.Flags().Set(configFlag, writeConfigFile(t, key+": "+sampleFor(cmd, key))); err != nil {
				t.Fatal(err)
			}
			if takes(cmd, key) {
				facts = append(facts, fmt.Sprintf("%s: %s sets --%s", cmd.CommandPath(), key, cmd.Flag(key).Name))
			}
		}
	})
	compat.Superset(t, recorded+"configuration-keys", facts)
}

func TestReleasedEnvironment(t *testing.T) {
	facts := variablesInSource(t)
	eachCommand(t, func(cmd *cobra.Command) {
		for _, name := range flagNames(cmd) {
			variable := "TAGMA_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
			t.Setenv(variable, sampleFor(cmd, name))
			if takes(cmd, name) {
				facts = append(facts, cmd.CommandPath()+": "+variable)
			}
			if err := os.Unsetenv(variable); err != nil {
				t.Fatal(err)
			}
		}
	})
	compat.Superset(t, recorded+"environment", facts)
}

// variablesInSource lists, by name only, the variables without a flag: those that the product reads or gives to a command that it runs.
func variablesInSource(t *testing.T) (facts []string) {
	usesEnvironment := regexp.MustCompile(`os\.(Getenv|LookupEnv|Environ)\(`)
	variable := regexp.MustCompile(`"(GO[A-Z]+|[A-Z]+(?:_[A-Z0-9]+)+)["=]`)
	sdk, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/aws/aws-sdk-go-v2/config").Output() // it reads AWS's variables
	if err != nil {
		t.Fatal(err)
	}
	dirs := []string{strings.TrimSpace(string(sdk))}
	for _, top := range []string{"cmd/tagma", "internal/cli", "client", "gateway", "node", "internal/base", "internal/cluster", "internal/server", "internal/tool"} {
		dirs = append(dirs, "../../"+top)
	}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			if usesEnvironment.Match(source) {
				for _, found := range variable.FindAllSubmatch(source, -1) {
					facts = append(facts, "source: "+string(found[1]))
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return facts
}

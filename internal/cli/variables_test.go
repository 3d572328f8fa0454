package cli

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/service"
)

func TestFlagsFilesAndVariablesAcceptTheSameNames(t *testing.T) {
	eachCommand(t, func(cmd *cobra.Command) {
		for _, name := range slices.AppendSeq(flagNames(cmd), maps.Keys(etcdAliases)) {
			if cmd.Flag(name) == nil || name == configFlag || cmd.Flag(configFlag) == nil && etcdAliases[name] == "" {
				continue // TestReleasedEnvironment has the plain variables of all commands
			}
			variable := "TAGMA_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
			t.Setenv(variable, sampleFor(cmd, name))
			if !takes(cmd, name) || ignoredVariables(cmd) != nil {
				t.Errorf("%s ignores %s, or warns: %q", cmd.CommandPath(), variable, ignoredVariables(cmd))
			}
			if err := os.Unsetenv(variable); err != nil {
				t.Fatal(err)
			}
			cmd.Flag(name).Changed = false
			if cmd.Flag(configFlag) != nil && (applyConfig(cmd, []byte(name+": "+sampleFor(cmd, name))) != nil || !cmd.Flag(name).Changed) {
				t.Errorf("%s does not take %s from a file", cmd.CommandPath(), name)
			}
		}
	})
}

func TestVariableOfAFlagsOwnNameComesFirst(t *testing.T) {
	t.Setenv("TAGMA_CACERT", "own")
	t.Setenv("TAGMA_TRUSTED_CA_FILE", "other")
	t.Setenv("TAGMA_CERT", "same")
	t.Setenv("TAGMA_CERT_FILE", "same")
	cmd := leaves(new(app).root())["gateway"]
	if err := fromEnvironment(cmd); err != nil || cmd.Flag("cacert").Value.String() != "own" {
		t.Errorf("--cacert is %q: %v", cmd.Flag("cacert").Value, err)
	}
	if got := ignoredVariables(cmd); len(got) != 1 || !strings.Contains(got[0], "TAGMA_TRUSTED_CA_FILE has no effect, because TAGMA_CACERT") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestEmptyVariableOfEtcdsNameLeavesTheFileInForce(t *testing.T) {
	t.Setenv("TAGMA_TRUSTED_CA_FILE", "")
	t.Setenv("TAGMA_METRICS", "")
	cmd := leaves(new(app).root())["gateway"]
	if err := errors.Join(fromEnvironment(cmd), applyConfig(cmd, []byte("cacert: clients.pem\nmetrics: 127.0.0.1:9"))); err != nil {
		t.Fatal(err)
	}
	if cacert, metrics := cmd.Flag("cacert").Value.String(), cmd.Flag("metrics").Value.String(); cacert != "clients.pem" || metrics != "" {
		t.Errorf("--cacert is %q, and --metrics is %q", cacert, metrics)
	}
}

func TestVariablesOfEtcdsNamesAffectOnlyTheGateway(t *testing.T) {
	for alias := range etcdAliases {
		t.Setenv("TAGMA_"+strings.ToUpper(strings.ReplaceAll(alias, "-", "_")), "1s")
	}
	for name, cmd := range leaves(new(app).root()) {
		err := fromEnvironment(cmd)
		if affected := slices.ContainsFunc(flagNames(cmd), cmd.Flags().Changed); err != nil || affected != (name == "gateway") {
			t.Errorf("%s: affected %t: %v", name, affected, err)
		}
	}
}

func TestErrorNamesTheVariableOfEtcdsName(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	expectOutput(t, exitDone, "init --nodes 4 --dir "+dir)
	t.Setenv("TAGMA_KEY_FILE", "key.pem")
	for flags, named := range map[string]bool{"": true, " --cert-key other.pem": false} {
		code, _, stderr := tagma(t, "", strings.Fields("gateway --listen 127.0.0.1:0 --dir "+dir+flags)...)
		if code == exitDone || strings.Contains(stderr, "the variable TAGMA_KEY_FILE sets --cert-key") != named {
			t.Errorf("with %q: exit code %d: %s", flags, code, stderr)
		}
	}
}

var variableWarnings = map[string]string{
	"TAGMA_TRUSTED_CA=secret":      "warning: the variable TAGMA_TRUSTED_CA has no effect",
	"TAGMA_keyspace=secret":        "TAGMA_keyspace has no effect",
	"TAGMA_CLIENT_CRL_FILE=secret": "a gateway admits every certificate",
	"TAGMA_PORT=2379":              "TAGMA_PORT has no effect",

	"TAGMA_TRUSTED_CA_FILE=a": "", "TAGMA_KEYSPACE=a": "", "TAGMA_S3_SSE=AES256": "", "TAGMA=a": "",

	"TAGMA_SERVICE_HOST=10.0.0.1": "", "TAGMA_SERVICE_PORT=7400": "", "TAGMA_SERVICE_PORT_NODE=7400": "", "TAGMA_PORT=tcp://10.0.0.1:7400": "",
	"TAGMA_PORT_7400_TCP=tcp://10.0.0.1:7400": "", "TAGMA_PORT_7400_TCP_ADDR=10.0.0.1": "", "TAGMA_PORT_7400_TCP_PORT=7400": "", "TAGMA_PORT_7400_TCP_PROTO=tcp": "",
	"TAGMA_GATEWAY_SERVICE_HOST=10.0.0.2": "", "TAGMA_GATEWAY_PORT=tcp://10.0.0.2:2379": "",
}

func TestUnknownVariableCausesAWarning(t *testing.T) {
	for entry, want := range variableWarnings {
		variable, value, _ := strings.Cut(entry, "=")
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			code, _, stderr := tagma(t, "", "version")
			if code != exitDone || !strings.Contains(stderr, want) || (want == "") != (stderr == "") || strings.Contains(stderr, "secret") {
				t.Errorf("%s: exit code %d: %s", entry, code, stderr)
			}
		})
	}
}

func TestOwnVariablesAreKnown(t *testing.T) {
	root, named, seen := new(app).root(), regexp.MustCompile(`TAGMA_[A-Z0-9_]+`), map[string]bool{}
	for _, top := range []string{"deploy", "scripts", "docs", "examples", "node/s3", "internal/lab", "internal/tool", "Makefile", ".ci"} {
		err := filepath.WalkDir("../../"+top, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() || strings.HasSuffix(path, "_test.go") {
				return err
			}
			for _, variable := range named.FindAllString(readText(t, path), -1) {
				if !seen[variable] && !knowsVariable(root, variable) {
					t.Errorf("%s names %s, which would cause a warning; add it to variablesWithoutFlag", path, variable)
				}
				seen[variable] = true
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestNewFlagsReadNoVariable(t *testing.T) {
	root := new(app).root()
	later := &cobra.Command{Use: "later"}
	root.AddCommand(later)
	commands := leaves(root)
	commands["later"] = later
	for _, c := range []struct {
		command, flag string
		reads         bool
	}{
		{"get", "novel", false}, {"get", "data", false}, {"plan", "keyspace", false}, {"get", "cursor", false},
		{"later", "novel", false}, {"later", "yes", false}, {"later", "dir", true}, {"later", "timeout", true},
		{"start", "served", true}, {"gateway", "served", true}, {"demo", "served", true}, {"console", "served", true},
		{"plan", "data", true}, {"dump", "expiry", true}, {"watch", "cursor", true},
	} {
		t.Run(c.command+" "+c.flag, func(t *testing.T) {
			cmd := commands[c.command]
			if cmd.Flag(c.flag) == nil {
				cmd.Flags().String(c.flag, "", "")
			}
			t.Setenv("TAGMA_"+strings.ToUpper(c.flag), "1")
			if err := fromEnvironment(cmd); err != nil || cmd.Flag(c.flag).Changed != c.reads {
				t.Errorf("the variable sets the flag: %t, %v", cmd.Flag(c.flag).Changed, err)
			}
			if warnings := ignoredVariables(cmd); (warnings != nil) != (c.flag == "novel") {
				t.Errorf("the warnings are %q", warnings)
			}
		})
	}
}

// A renamed command would otherwise lose its variables without notice.
func TestReleasedVariablesNameCommandsAndFlags(t *testing.T) {
	a := new(app)
	root := a.root()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.AddCommand(a.callCmd(service.New("s")), a.followCmd(service.New("s")))
	for _, line := range slices.Collect(strings.Lines(releasedVariables))[1:] {
		path, flags, _ := strings.Cut(line, ": ")
		cmd, _, err := root.Find(strings.Fields(path))
		for flag := range strings.FieldsSeq(flags) {
			if err != nil || cmd.Flag(flag) == nil || !readsVariable(cmd, flag) {
				t.Errorf("%s reads no variable for --%s: %v", path, flag, err)
			}
		}
	}
}

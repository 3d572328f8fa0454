package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
)

// Flags of several commands that share a variable overwrite each other's defaults.
func TestFlagDefaultsMatchHelp(t *testing.T) {
	a := &app{}
	root := a.root()
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		if err := cmd.ParseFlags(nil); err != nil {
			t.Fatal(err)
		}
		if err := root.PersistentPreRunE(cmd, nil); err != nil {
			t.Fatal(err)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			effective := f.Value.String()
			if f.Name == "timeout" {
				effective = a.timeout.String()
			}
			if effective != f.DefValue {
				t.Errorf("%s --%s is %s, but help says %s", cmd.CommandPath(), f.Name, effective, f.DefValue)
			}
		})
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(root)
}

func TestTimeoutPrecedence(t *testing.T) {
	check := func(want time.Duration, flags ...string) {
		t.Helper()
		a := &app{in: strings.NewReader(""), out: io.Discard, err: io.Discard}
		a.run(t.Context(), append([]string{"load", "-", "--dir", t.TempDir()}, flags...))
		if a.timeout != want {
			t.Errorf("timeout %v, want %v", a.timeout, want)
		}
	}
	check(time.Minute)
	t.Setenv("TAGMA_TIMEOUT", "9s")
	check(9 * time.Second)
	check(2*time.Second, "--timeout", "2s")
}

// Commands that replace the client's advice with their own still warn of a late write.
func TestUnknownOutcomeWarnsOfLateEffect(t *testing.T) {
	unknown := &client.Error{Outcome: client.OutcomeUnknown, Cause: "timed out", Next: "it may still take effect"}
	for _, err := range []error{unknown, advice.Wrap(unknown, "resume", "stopped")} {
		for _, format := range []string{"simple", "json"} {
			var out bytes.Buffer
			a := &app{err: &out, format: format}
			if code := a.complain(&cobra.Command{}, err); code != exitUnknown || strings.Count(out.String(), "may still take effect") != 1 {
				t.Errorf("exit %d: %s", code, &out)
			}
		}
	}
}

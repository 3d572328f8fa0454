package compat

import (
	"os"
	"os/exec"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat/awscases"
)

// The table has what the releases really do. Package node/s3 holds this build to it.
func TestUpgradeKeepsAWSSettings(t *testing.T) {
	for _, release := range []Release{Release4, Release5} {
		t.Run(release.String(), func(t *testing.T) {
			tagma := release.Binary(t)
			for _, c := range awscases.All() {
				want := map[Release]string{Release4: c.V4, Release5: c.V5}[release]
				if want == awscases.NotTried {
					continue
				}
				t.Run(c.Name, func(t *testing.T) {
					t.Parallel()
					trial, list := c.Start(t), exec.CommandContext(t.Context(), tagma, "backup", "ls", awscases.Location)
					list.Env = append(trial.Environment, "PATH="+os.Getenv("PATH"), "TMPDIR="+t.TempDir())
					if text, err := list.CombinedOutput(); trial.Outcome() != want {
						t.Errorf("the outcome is %q, want %q: %v: %s", trial.Outcome(), want, err, text)
					}
				})
			}
		})
	}
}

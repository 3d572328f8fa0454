package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/jobs"
)

func TestJobsFlagReachesTheCommand(t *testing.T) {
	got := 0
	cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error {
		got = jobs.Count(cmd.Context())
		return nil
	}}
	addJobsFlag(cmd)
	cmd.SetArgs([]string{"--jobs", "77"})
	if err := cmd.ExecuteContext(t.Context()); err != nil || got != 77 {
		t.Errorf("the command runs %d jobs: %v", got, err)
	}
	for _, command := range []string{"backup", "verify", "restore"} {
		for _, count := range []string{"0", "1025"} {
			if code, _, stderr := tagma(t, "", command, t.TempDir(), "--jobs", count); code != exitUsage || !strings.Contains(stderr, "--jobs must be from 1 to 1024") {
				t.Errorf("%s --jobs %s: exit %d: %s", command, count, code, stderr)
			}
		}
	}
}

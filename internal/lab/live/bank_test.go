package live

import (
	"strings"
	"testing"
)

func TestBankRefusesBadFlags(t *testing.T) {
	for _, line := range []string{
		"run --callers 0", "run --accounts 1", "run --time 1s", "run --nodes 4", "fairness --only none",
		"bench --phases puts", "bench --phases none", "bench --rounds 0", "bench --callers 0", "bench --lock-time 1m",
	} {
		cmd, args := bankCmd(), strings.Fields(line)
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(args)
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), args[1]) && !strings.Contains(err.Error(), "--before") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

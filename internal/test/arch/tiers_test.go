package arch

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// knobs are the environment variables of tests that no tier sets. Each describes the machine,
// changes the size or the options of a run, or asks for output.
var knobs = []string{
	"PATH", "KUBECONFIG",
	"PLANNER_SEEDS", "TABLE_RECORDS", "STATE", "LOAD", "MUTANT_TIMEOUT", "SIM_HOSTILE", "SIM_BYZANTINE", "SIM_PRIMARY", "SIM_CALM",
	"SIM_MARKS", "SIM_LOG", "SIM_SCRIPT", "CLUSTER_LOG", "RECORD_RELEASE",
}

// TestEveryTestHasATier needs make, which the quick tier does not.
func TestEveryTestHasATier(t *testing.T) {
	testenv.FullTier(t)
	tree, err := Load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range CheckTiers(tree, longTierCommands(t), knobs) {
		t.Error(line)
	}
}

// longTierCommands returns what `make long` would run, with the tier in front of each go command.
func longTierCommands(t *testing.T) string {
	dryRun := exec.CommandContext(t.Context(), "make", "-n", "-C", "../../..", "long", "GO=TIER=$(TIER) go")
	dryRun.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME")} // without the variables of a make that runs this test
	dryRun.Stderr = t.Output()
	out, err := dryRun.Output()
	if err != nil {
		t.Fatal(err)
	}
	commands := string(out)
	// A script that is a whole command inherits the tier, and may run tests too.
	for _, match := range regexp.MustCompile(`(?m)^(scripts/\S+\.sh) *$`).FindAllStringSubmatch(commands, -1) {
		script, err := os.ReadFile("../../../" + match[1])
		if err != nil {
			t.Fatal(err)
		}
		commands += strings.ReplaceAll(string(script), "go test ", "TIER=long go test ")
	}
	for _, makefile := range []string{"Makefile", "scripts/campaigns.mk"} {
		if _, err := os.Stat("../../../" + makefile); err != nil { // this makes a cached result depend on the file
			t.Fatal(err)
		}
	}
	return commands
}

func TestTiersFindTestsThatNothingRuns(t *testing.T) {
	tr := tree(t,
		"kv/a_test.go", "package kv\nfunc TestPlain() {}\nfunc TestMain() {}\nfunc Testify() {}\n",
		"kv/b_test.go", "//go:build big\n\npackage kv\nfunc TestTagged() {}\n",
		"bench/go.mod", "module bench\n",
		"bench/a_test.go", "package bench\nfunc FuzzNested() {}\n",
	)
	const plain, tagged, nested = "kv/a_test.go:2: TestPlain", "kv/b_test.go:4: TestTagged", "bench/a_test.go:2: FuzzNested"
	for command, missing := range map[string][]string{
		"TIER=long go test -tags big ./... && TIER=long go test -C bench":        nil,
		"for i in 1; do A=1 TIER=long go test -C bench -run 'X|Nest' || x; done": {plain, tagged},
		"TIER=long go test ./...":                                        {tagged, nested},
		"TIER=long go test -tags big ./kv/... -run 'Tagged/'":            {plain, nested},
		"TIER=long go test -tags big ./kv -run Tagged/one":               {plain, tagged, nested},
		"TIER=long go test -tags=big,other -skip '^TestPlain$/one' ./kv": {plain, nested},
		"TIER=long go test -tags big ./k/... ./bench":                    {plain, tagged, nested},
		"TIER=long go test -short ./...":                                 {plain, tagged, nested},
		"TIER=long go test -list . ./...":                                {plain, tagged, nested},
		"TIER=full TIER=long go test ./...":                              {plain, tagged, nested},
		"go test ./...":                                                  {plain, tagged, nested},
	} {
		t.Run(command, func(t *testing.T) { want(t, CheckTiers(tr, command, nil), missing...) })
	}
}

func TestTiersFindSkipsAndSwitches(t *testing.T) {
	tr := tree(t, "kv/a_test.go", `package kv
func TestA(t *testing.T) {
	_, _, _, _ = os.Getenv("BY_MAKE"), os.Getenv("BY_PARENT"), os.Getenv("KNOB"), "BY_PARENT=1"
	if os.Getenv("BY_NOBODY") == "" {
		t.SkipNow()
	}
}`)
	want(t, CheckTiers(tr, "BY_MAKE=1 TIER=long go test ./...", []string{"KNOB"}), "4: no tier sets BY_NOBODY", "5: a skipped test")
}

package arch

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// recorder takes the place of each program that CI starts. It notes its call, and fails if FAIL is its name.
const recorder = `#!/bin/sh
case "$1 $2" in
"env "* | "version ") ;;
"test -list") echo TestUpgrade ;;
*) echo "TIER=$TIER ${SLOW:+SLOW=1 }${0##*/}" "$@" >>calls; [ "${0##*/}" != "$FAIL" ] ;;
esac`

// ciRun is what a CI script did with recorders. Its calls lack their timeouts.
type ciRun struct {
	calls  []string
	output string
	err    error
}

func recordCI(t *testing.T, script []byte, variable string, args ...string) ciRun {
	dir, files := t.TempDir(), fstest.MapFS{".ci/run": {Data: script}, "calls": {}}
	for name := range strings.FieldsSeq("go make git gcc chromium spin ssh-agent nginx jq curl lint.sh race.sh") {
		files["scripts/"+name] = &fstest.MapFile{Data: []byte(recorder), Mode: 0o700}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{dir + "/.ci/run"}, args...)...)
	cmd.Env = []string{"PATH=" + dir + "/scripts:" + os.Getenv("PATH"), variable}
	out, err := cmd.CombinedOutput()
	calls := regexp.MustCompile(` -timeout \w+`).ReplaceAllString(string(readFile(t, dir+"/calls")), "")
	return ciRun{slices.Sorted(strings.Lines(calls)), string(out), err}
}

func readFile(t *testing.T, name string) []byte {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestCheckAllRunsEachCheckOfTheReleaseOnce(t *testing.T) {
	testenv.FullTier(t)
	script, err := exec.CommandContext(t.Context(), "git", "show", "936e6015dabedf966696b72133ff76c4ae3b90fe:.ci/run").Output()
	if err != nil {
		t.Fatalf("this test needs v0.6 from the git history; use a full clone: %v", err)
	}
	released, current := recordCI(t, script, "FAIL="), recordCI(t, readFile(t, "../../../.ci/run"), "FAIL=", "all")
	if released.err != nil || current.err != nil || len(released.calls) == 0 {
		t.Fatalf("the scripts did not run:\n%+v\n%+v", released, current)
	}
	for _, call := range released.calls {
		// The release's quick tier had the slow tests.
		if !slices.Contains(current.calls, strings.Replace(call, "TIER=quick", "TIER=quick SLOW=1", 1)) {
			t.Errorf("check-all lacks %q; it has %q", call, current.calls)
		}
	}
	if len(slices.Compact(slices.Clone(current.calls))) < len(current.calls) {
		t.Errorf("check-all repeats a command: %q", current.calls)
	}
}

func TestCIGoesOnAfterAFailedStep(t *testing.T) {
	testenv.FullTier(t)
	script := readFile(t, "../../../.ci/run")
	for program, step := range map[string]string{"go": "build", "lint.sh": "lint", "race.sh": "race"} {
		r := recordCI(t, script, "FAIL="+program, "build", "lint", "race", "console")
		if r.err == nil || len(r.calls) != 4 || !strings.Contains(r.output, "repeat them with: .ci/run "+step+"\n") {
			t.Errorf("want four calls and a failure of only %s, got %+v", step, r)
		}
	}
	if r := recordCI(t, script, "FAIL=", "build", "misspelt"); r.err == nil || len(r.calls) > 0 {
		t.Errorf("want a refusal of an unknown step, got %+v", r)
	}
}

func TestCampaignPassesItsSeed(t *testing.T) {
	testenv.FullTier(t)
	for name, want := range map[string]string{
		"crashes":      "SIM_SEED=17 ",
		"splits":       "CLUSTER_SCENARIO=splits CLUSTER_SEED=17 ",
		"whole-system": "WHOLE_SEED=17 ",
		"mix":          "--seed 17",
		"smoke":        "takes no seed",
		"misspelt":     "there is no campaign",
		"":             "there is no campaign",
	} {
		out, err := exec.CommandContext(t.Context(), "make", "-n", "-C", "../../..", "campaign", "NAME="+name, "SEED=17").CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("NAME=%s: the output lacks %q: %v\n%s", name, want, err, out)
		}
	}
}

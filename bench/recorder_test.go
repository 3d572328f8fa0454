package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRecordingContinuesWhereItStopped(t *testing.T) {
	sections := []pageSection{{name: "a", minutes: 1}, {name: "b", minutes: 2}}
	path := filepath.Join(t.TempDir(), recordsFile)
	// invoke is one make performance. The n-th run fails if outcomes has an f there, and is interrupted at an i.
	invoke := func(commit, outcomes string) (ran string, _ error) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		records, err := readRecords(path)
		if err != nil {
			t.Fatal(err)
		}
		r := &recorder{path: path, here: origin{commit, "two cores"}, records: records}
		r.measure = func(_ context.Context, s pageSection) ([]cell, error) {
			ran += s.name
			switch outcomes[len(ran)-1] {
			case 'i':
				interrupt()
				return nil, ctx.Err()
			case 'f':
				return nil, errors.New("a put timed out")
			}
			return nil, nil
		}
		err = r.run(ctx, r.missingRuns(sections))
		return ran, err
	}
	for i, step := range []struct {
		commit, outcomes, want string
		fails                  bool
	}{
		{"abc", "...i", "abab", true},
		{"abc", "f..", "bab", true},
		{"def", ".i", "ab", true},
		{"abc", ".", "b", false},
		{"abc", "", "", false},
	} {
		if ran, err := invoke(step.commit, step.outcomes); ran != step.want || (err != nil) != step.fails {
			t.Fatalf("step %d ran %q with %v, want %+v", i, ran, err, step)
		}
	}
	records, err := latestRecords(path)
	if err != nil || len(records) != 7 || countComplete(records) != 6 {
		t.Errorf("got %v and %v, want six complete runs and the failed one", records, err)
	}
}

func TestRunsOfAnotherMachineAreRepeated(t *testing.T) {
	r := &recorder{here: origin{"abc", "64 cores"}, records: completeRecords()}
	if got, want := len(r.missingRuns(pageSections)), pageRuns*len(pageSections); got != want {
		t.Errorf("%d runs are missing, want %d", got, want)
	}
}

func TestRunThatHangsFailsAndTheNextGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{path: filepath.Join(t.TempDir(), recordsFile)}
		r.measure = func(ctx context.Context, s pageSection) ([]cell, error) {
			if s.name == "hangs" {
				<-ctx.Done()
			}
			return []cell{{"put", "Ops/s", 1}}, nil
		}
		err := r.run(t.Context(), []pageSection{{name: "hangs", minutes: 2}, {name: "ends"}})
		if err == nil || len(r.records) != 2 {
			t.Fatalf("got %v and %v", r.records, err)
		}
		if hung := r.records[0]; !strings.Contains(hung.Failure, "within 16m0s") || len(hung.Cells) > 0 || r.records[1].Failure != "" {
			t.Errorf("got %v", r.records)
		}
	})
}

func TestTimeLeftFollowsTheLastRunOnThisMachine(t *testing.T) {
	a, b := pageSection{name: "a", minutes: 1}, pageSection{name: "b", minutes: 2}
	r := &recorder{here: origin{"abc", "two cores"}, records: []record{
		{origin: origin{"older", "two cores"}, Section: "a", Seconds: 99},
		{origin: origin{"old", "two cores"}, Section: "a", Seconds: 10},
		{origin: origin{"abc", "two cores"}, Section: "a", Seconds: 1, Failure: "a put timed out"},
		{origin: origin{"abc", "64 cores"}, Section: "b", Seconds: 1},
	}}
	if got := r.estimate([]pageSection{a, b, a}); got != 140*time.Second {
		t.Errorf("got %v, want 2m20s", got)
	}
}

func TestOnlyPagesMayChangeWithinAnOrigin(t *testing.T) {
	root := t.TempDir()
	if err := os.Mkdir(filepath.Join(root, "bench"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Chdir(filepath.Join(root, "bench"))
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	shell := func(script string) {
		cmd := exec.Command("sh", "-ec", `commit() { git add .; git -c user.name=a -c user.email=a@example.org commit -m a; }; `+script)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	shell("git init; mkdir docs; echo 1 >a.go; commit")
	first, err := currentOrigin(t.Context())
	if err != nil || len(first.Commit) != 8 {
		t.Fatalf("got %v and %v", first, err)
	}
	shell("echo 1 >docs/a.md; commit; echo 2 >docs/a.md")
	if got, err := currentOrigin(t.Context()); err != nil || got != first {
		t.Errorf("after a change of a page, got %v and %v, want %v", got, err, first)
	}
	shell("echo 2 >a.go")
	if _, err := currentOrigin(t.Context()); err == nil || !strings.Contains(err.Error(), "a.go") {
		t.Errorf("with uncommitted code, got %v", err)
	}
	shell("commit")
	if got, err := currentOrigin(t.Context()); err != nil || got == first {
		t.Errorf("after a change of the code, got %v and %v", got, err)
	}
}

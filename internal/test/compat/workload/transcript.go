package workload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/host"
)

// Version says how to run a group under one protocol version.
type Version struct {
	Number    int
	Group     uint64              // the ID of the group that Transcript.Start runs
	Configure func(*host.Options) // completes its options; may be nil
}

// Workload is a named sequence of requests.
type Workload struct {
	Name string
	Run  func(*Transcript)
}

// Shared returns the workloads that are valid under every version.
func Shared() []Workload {
	return []Workload{{"Keys", keys}, {"Refusals", refusals}, {"Sweep", sweep}, {"Leases", leases}, {"Access", accessRules},
		{"Boundaries", boundaries}, {"Sessions", sessions}, {"Membership", membership}}
}

// Transcript collects what the groups of one workload did.
type Transcript struct {
	T *testing.T
	// Wall is the groups' wall clock in milliseconds. Only workloads move it, so batch
	// times do not depend on how many ticks a step takes.
	Wall int64

	version  Version
	sessions uint64 // opened so far
	lines    []string
}

// Version returns the one under which the workload runs.
func (t *Transcript) Version() Version { return t.version }

// Check runs each workload as a subtest, and compares its transcript with testdata/NAME.txt.
func (v Version) Check(t *testing.T, workloads []Workload) {
	for _, w := range workloads {
		t.Run(w.Name, func(t *testing.T) {
			t.Parallel()
			transcript := &Transcript{T: t, Wall: 1_800_000_000_000, version: v}
			defer transcript.compare(filepath.Join("testdata", w.Name+".txt")) // also explains a workload that got stuck
			w.Run(transcript)
		})
	}
}

func (t *Transcript) compare(file string) {
	got := append(t.lines, "")
	if os.Getenv("RECORD_RELEASE") != "" {
		if err := os.WriteFile(file, []byte(strings.Join(got, "\n")), 0o644); err != nil {
			t.T.Error(err)
		}
		return
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.T.Error(err)
		return
	}
	for i, want := range strings.Split(string(golden), "\n") {
		if got[i] != want {
			t.T.Errorf("%s:%d: protocol %d changed; gate the change on a later protocol version\nthis build: %s\n   release: %s", file, i+1, t.version.Number, got[i], want)
			return
		}
	}
}

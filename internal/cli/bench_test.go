package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/campaign"
	"github.com/tagma-db/tagma/internal/tool/load"
)

// TestReportsAsJSON pins the fields that scripts rely on.
func TestReportsAsJSON(t *testing.T) {
	text, err := json.Marshal(load.Report{Format: 1})
	want := `{"format":1,"ops":0,"ops_per_s":0,"min_ms":0,"p50_ms":0,"p99_ms":0,"p999_ms":0,"max_ms":0,"stddev_ms":0,"errors":0,"unknown":0,"server_cpu_s_per_kop":null}`
	if err != nil || string(text) != want {
		t.Errorf("%s, %v", text, err)
	}
	text, err = json.Marshal(campaign.Report{Format: 1})
	want = `{"format":1,"runs":0,"violations":0,"messages_per_s_core":0,"first_failure":null,"trace":""`
	if err != nil || !strings.HasPrefix(string(text), want) {
		t.Errorf("%s, %v", text, err)
	}
}

// TestSim: the same seeds give the same trace, and a story can be told.
func TestSim(t *testing.T) {
	testenv.Slow(t)
	story := filepath.Join(t.TempDir(), "story")
	var traces []string
	for range 2 {
		code, stdout, stderr := tagma(t, "", "sim", "--runs", "1", "--seed", "3", "-w", "json", "--story", story)
		var r campaign.Report
		if err := json.Unmarshal([]byte(stdout), &r); err != nil || code != exitDone {
			t.Fatalf("exit %d, %v: %s%s", code, err, stdout, stderr)
		}
		if r.Runs != 1 || r.Violations != 0 || r.Messages == 0 || r.PerRun != r.Messages {
			t.Errorf("%+v", r)
		}
		traces = append(traces, r.Trace)
	}
	if traces[0] != traces[1] || len(traces[0]) != 64 {
		t.Errorf("traces %v", traces)
	}
	code, stdout, stderr := tagma(t, "", "sim", "--runs", "4", "--nodes", "3", "-w", "json")
	if code != exitDone || !strings.Contains(stdout, `"byzantine_share":0,`) {
		t.Errorf("three replicas, which stand no liar: exit %d: %s%s", code, stdout, stderr)
	}
	if text, err := os.ReadFile(story); err != nil || len(text) == 0 {
		t.Errorf("story: %d bytes, %v", len(text), err)
	}
}

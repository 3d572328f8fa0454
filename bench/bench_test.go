package main

import (
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestWorkloads runs every workload against the real servers, at a tiny size.
func TestWorkloads(t *testing.T) {
	dir := t.TempDir()
	tagma := filepath.Join(dir, "tagma")
	if err := testenv.Build("..", tagma, "./cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	o, err := parseOptions(append(strings.Fields("-turns 1 -step 1000 -keys 2000 -max-keys 3000 -rounds 2"), "-tagma", tagma, "-out", dir))
	if err != nil {
		t.Fatal(err)
	}
	o.turn = 10 * time.Millisecond
	t.Run("default", func(t *testing.T) {
		testenv.LongTier(t)
		checkReports(t, o, map[string]string{
			"hot.md":        "| mixed | 256 | Tagma via gateway |",
			"hot.svg":       "hashicorp/raft",
			"growth.md":     "read and check all 3000 keys",
			"overwrite.svg": "Tagma disk",
		})
	})
	t.Run("volume", func(t *testing.T) {
		testenv.LongTier(t)
		checkVolume(t, tagma)
	})
	o.workloads, o.only = []string{"sustained", "scale", "restart", "smallbank"}, regexp.MustCompile("^(mixed|scale|restart|skewed-report)/")
	o.sustain, o.compact, o.nodes, o.profile = 200*time.Millisecond, 100*time.Millisecond, []int{4, 8}, true
	o.puts = 2
	t.Run("optional", func(t *testing.T) {
		testenv.LongTier(t)
		checkReports(t, o, map[string]string{
			"sustained.md":          "| mixed | 256 | Tagma via gateway |",
			"scale.md":              "| 8 | 512 | Tagma |",
			"smallbank.md":          "| skewed-report | Tagma, 8 nodes |",
			"restart.md":            "| Tagma | 4 |",
			"scale-4-Tagma-3.pprof": "\x1f\x8b", // gzip
		})
	})
	o.workloads, o.only = []string{"dynamodb"}, regexp.MustCompile("")
	t.Run("dynamodb", func(t *testing.T) {
		testenv.LongTier(t)
		checkReports(t, o, map[string]string{"dynamodb.md": "| query-index | 64 | SDK | Tagma | 4 | 16 |"})
	})
	o.workloads, o.only = []string{"control-plane"}, regexp.MustCompile("^plane/(etcd|Tagma with)|^quiet/(subscribers|users)/2/")
	o.compact, o.plane = 10*time.Second, planeOptions{phase: 200 * time.Millisecond, turns: 1, objects: 600, gateways: 1, subscribers: 2, users: 2}
	t.Run("control-plane", func(t *testing.T) {
		checkReports(t, o, map[string]string{
			"control-plane.md":  "| 2 users | Tagma |",
			"control-plane.svg": "Tagma with 1 more gateways",
			"plane-Tagma-with-1-more-gateways-list-pages-3.pprof": "\x1f\x8b",
		})
	})
	o.workloads, o.only = []string{"fleet"}, regexp.MustCompile("/(etcd-tls|Tagma)$")
	o.fleet.sizes, o.fleet.requesters, o.fleet.idle, o.fleet.nice = []int{3}, 2, 100*time.Millisecond, 0
	o.fleet.variants, o.fleet.phases = words{"shared-address"}, words{"idle", "change", "requests"}
	t.Run("fleet", func(t *testing.T) {
		testenv.LongTier(t)
		checkReports(t, o, map[string]string{
			"fleet.md":  "| 3 | shared-address | Tagma | change | 3 | 0, 0, 0 |",
			"fleet.svg": "etcd-tls",
			"fleet-requests-shared-address-Tagma-get-3.pprof": "\x1f\x8b",
		})
	})
	o.workloads, o.only, o.tool.size = []string{"etcd-benchmark"}, regexp.MustCompile("/Tagma$|^watch-latency/"), 0.01
	t.Run("etcd-benchmark", func(t *testing.T) {
		testenv.LongTier(t)
		checkReports(t, o, map[string]string{
			"etcd-benchmark.md":       "| txn-mixed | writes | Tagma |",
			"etcd-benchmark.svg":      "etcd",
			"txn-mixed-Tagma-3.pprof": "\x1f\x8b",
		})
	})
}

// checkReports runs the workloads of o, and requires a text in each of the named files.
func checkReports(t *testing.T, o options, texts map[string]string) {
	if err := run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	for file, want := range texts {
		if text, err := os.ReadFile(filepath.Join(o.out, file)); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (%v)", file, want, err)
		}
	}
}

func TestPercentiles(t *testing.T) {
	var s sample
	if got := s.percentileMillis(50); !math.IsNaN(got) {
		t.Errorf("the median of no calls is %g ms", got)
	}
	for seconds := 1500; seconds > 0; seconds-- {
		s.latencies = append(s.latencies, time.Duration(seconds)*time.Second)
	}
	for p, want := range map[float64]float64{0: 1000, 50: 751_000, 99.9: 1_499_000, 100: 1_500_000} {
		if got := s.percentileMillis(p); got != want {
			t.Errorf("p%g is %g ms, want %g", p, got, want)
		}
	}
}

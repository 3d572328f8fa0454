package cli

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
)

func TestPlanCountsBrokenGroups(t *testing.T) {
	for _, faulty := range []string{"0.1", "10%"} {
		_, stdout, stderr := tagma(t, "", "plan", "--nodes", "12", "--group-size", "4", "--faulty", faulty, "-w", "json")
		var got struct {
			Groups  int     `json:"groups"`
			Balance float64 `json:"max_over_mean"`
			Broken  float64 `json:"expected_broken_groups"`
		}
		if err := json.Unmarshal([]byte(stdout), &got); err != nil || got.Groups != 12 || math.Abs(got.Balance-1) > 1e-6 || math.Abs(got.Broken-12*0.0523) > 1e-9 {
			t.Errorf("--faulty %s: %v: %s%s", faulty, err, stdout, stderr)
		}
	}
}

func TestRoughFigures(t *testing.T) {
	for seconds, want := range map[int64]string{0: "0 s", 119: "119 s", 120: "2 minutes", 3570: "60 minutes", 7200: "2 hours",
		9000: "2.5 hours", 172_799: "48 hours", 172_800: "2 days", 230_000: "3 days"} {
		if got := roughTime(seconds); got != want {
			t.Errorf("%d s are %q, want %q", seconds, got, want)
		}
	}
	for n, want := range map[int64]string{4_834_999: "4.83 million", 999_499_999: "999 million", 999_500_000: "1.0 billion", 2_460_000_000: "2.5 billion"} {
		if got := roughCount(n); got != want {
			t.Errorf("%d is %q, want %q", n, got, want)
		}
	}
}

func TestPlan(t *testing.T) {
	for _, x := range []struct {
		flags string
		code  int
		want  string
	}{
		{"--nodes 4", exitDone, "1.75"},
		{"--nodes 1 --group-size 1 --faulty 0", exitDone, "at most 0%"},
		{"--nodes 70 --group-size 7 --zones 5", exitDone, "40 of size 7, each tolerating 2 faulty, and one more"},
		{"--nodes 6 --group-size 6 --zones 3", exitDone, "each tolerating 1 faulty or 2 stopped"},
		{"--nodes 6 --group-size 6 --faulty 0.5", exitDone, "loses its quorum is at most 65.6%"},
		{"--nodes 12 --group-size 6 --zones 3", exitDone, "survives the outage of a zone, and does not survive an intruder"},
		{"--nodes 6 --zones 3", exitDone, "does not survive the outage"},
		{"--nodes 8 --zones 4", exitDone, "survives the outage of a zone, and survives an intruder"},
		{"--nodes 4 --puts 5000", exitDone, "each node    2      1.7 GiB"},
		{"--nodes 4 --puts 5000 -w json", exitDone, `"versions":7000000`},
		{"--nodes 4 --puts 100000", exitDone, "WARNING: a node cannot"},
		{"--nodes 8 --puts 1e9 --history 80000h --value-size 16000000", exitDone, "too long for hourly backups"},
		{"--nodes 4 --puts 10 --keys 1000000000", exitDone, "short of a replica for over an hour"},
		{"--nodes 4 --data 500GB --value-size 965", exitDone, "This is for 500 million keys of 35 bytes"},
		{"--nodes 4 --data 500GB", exitDone, "Add --puts and --gets"},
		{"--nodes 4 --data 500GB", exitDone, "these figures are extrapolated"},
		{"--nodes 7 --group-size 6 --zones 3 --keys 10000000 -w json", exitDone, `"memory_bytes":207374182`},
		{"--nodes 4 --hosts 10000", exitDone, "memory: 3840MiB"},
		{"--nodes 4 --hosts 10000", exitDone, "Give those a TTL of at least 57s"},
		{"--nodes 4 --hosts 1000000 --lease-ttl 1s", exitDone, "a limit of 2097152 open files"},
		{"--nodes 4 --hosts -1", exitUsage, "--hosts"},
		{"--nodes 4 --hosts 1 --lease-ttl 0", exitUsage, "--lease-ttl"},
		{"--nodes 4 --data 500gb --value-size 2kB --key-size 1KiB", exitDone, "keys of 1024 bytes, with values of 2000 bytes"},
		{"--nodes 4 --data 35000000 --value-size 0", exitDone, "This is for 1 million keys of 35 bytes, with values of 0 bytes"},
		{"--nodes 4 --data 1GB --value-size big", exitUsage, "such as 2kB"},
		{"--nodes 4 --data 1GB --value-size 1GB", exitUsage, "--value-size from 0, to"},
		{"--nodes 4 --data 500", exitUsage, "add a unit, as in 500GB"},
		{"--nodes 6 --zones 3", exitDone, "use --zones 3 --group-size 6"},
		{"--nodes 4 --keys 999999", exitDone, "This is for 999999 keys"},
		{"--nodes 4 --keys 999999999", exitDone, "This is for 1.0 billion keys"},
		{"--nodes 12 --data 500GB --value-size 1000 --puts 1000", exitDone, "about 51 minutes, and replacing a node 5.1 hours,"},
		{"--nodes 4 --data 5000GB --value-size 1000", exitDone, "replacing a node 6 days,"},
		{"--nodes 6 --group-size 6 --data 500GB", exitDone, "Spread the data over more nodes.\n"},
		{"--nodes 4 --data much", exitUsage, "--data"},
		{"--nodes 4 --data 1GB --keys 5", exitUsage, "give one of them"},
		{"--nodes 4 --gets NaN", exitUsage, "--gets"},
		{"--nodes 4 --puts 1 --keys 0", exitUsage, "--keys"},
		{"--nodes 4 --puts 1 --history -1s", exitUsage, "--history"},
		{"--nodes 12 --cores 16", exitDone, "Hosts:    4, with 16 cores each"},
		{"--nodes 12 --cores 16", exitDone, "suffice for 5 nodes, so --nodes 20"},
		{"--nodes 40 --cores 16 --hosts 10000", exitDone, "5 nodes, each with the setting memory: 3840MiB"},
		{"--nodes 28 --group-size 7 --cores 64 -w json", exitDone, `"min_hosts":4,"hosts":4,"nodes_per_host":7`},
		{"--nodes 12 --data 500GB --cores 4", exitDone, "backup host  4 "},
		{"--nodes 12 --cores 0", exitUsage, "--cores must be"},
		{"", exitUsage, "--nodes is required"},
		{"--nodes 100001", exitUsage, "--nodes"},
		{"--nodes 8 --group-size 0", exitUsage, "--group-size"},
		{"--nodes 8 --zones a,b,c,d --organisations x,y", exitDone, "survives the outage of a zone, and survives an intruder"},
		{"--nodes 8 --zones a,b,c,a", exitDone, "does not survive the outage"},
		{"--nodes 8 --zones a,,b", exitUsage, "names such as a,b,c"},
		{"--nodes 8 --organisations many", exitUsage, "a number such as 3"},
		{"--nodes 8 --zones -1", exitUsage, "--zones"},
		{"--nodes 8 --faulty NaN", exitUsage, "--faulty"},
		{"--nodes 8 --faulty 5", exitUsage, "--faulty"},
		{"--nodes 8 --balance-tolerance 0", exitUsage, "--balance-tolerance"},
	} {
		if code, stdout, stderr := tagma(t, "", strings.Fields("plan "+x.flags)...); code != x.code || !strings.Contains(stdout+stderr, x.want) {
			t.Errorf("plan %s: exit %d: %s%s", x.flags, code, stdout, stderr)
		}
	}
}

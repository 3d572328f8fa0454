package main

import (
	"strings"
	"testing"
)

func TestOptions(t *testing.T) {
	o, err := parseOptions(strings.Fields("-workloads links -mbit 10 -value 1000000 -callers 16"))
	if err != nil || o.mbit != 10 || o.value != 1_000_000 || o.callers != 16 {
		t.Errorf("%+v, %v", o, err)
	}
	for _, args := range []string{"-mbit 0", "-value 0", "-value 2000000", "-cpus -1", "-callers 0", "-callers 6", "-nodes 3", "-nodes 4,x", "-puts 0", "-shards -1", "-shards 1,x", "-shards 1,2", "-all-groups -shards 4", "-items 10", "-compact 0s", "-sustain 1s",
		"-phase 0s", "-objects 63", "-gateways 0", "-subscribers 0", "-users 0", "-size 0", "-size NaN", "-size 1e9",
		"-agents 0", "-agents 5000", "-variants some", "-phases join,leave", "-systems raft", "-requesters 0", "-newcomers 3001 -phases overload", "-wait 0s", "-check -systems etcd"} {
		flag, _, _ := strings.Cut(args, " ")
		if _, err := parseOptions(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

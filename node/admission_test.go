package node

import (
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestAdmissionFollowsTheDirectory(t *testing.T) {
	first, second, third, client := auth.PublicKey{1}, auth.PublicKey{2}, auth.PublicKey{3}, auth.PublicKey{4}
	var a allowList
	if allowed, _ := a.check(first); allowed {
		t.Error("a key may connect before there is a directory")
	}
	now := time.Now().UnixMilli()
	for i, x := range []struct {
		key     auth.PublicKey
		former  []auth.PublicKey
		since   int64
		state   directory.NodeState
		clients []directory.Client
		allowed map[auth.PublicKey]bool
	}{
		{first, nil, 0, directory.Active, []directory.Client{{Key: client}}, map[auth.PublicKey]bool{first: true, client: true}},
		{second, []auth.PublicKey{first}, now, directory.Active, nil, map[auth.PublicKey]bool{first: true, second: true}},
		{third, []auth.PublicKey{second}, now, directory.Active, nil, map[auth.PublicKey]bool{second: true, third: true}},
		{third, []auth.PublicKey{second}, 0, directory.Active, nil, map[auth.PublicKey]bool{third: true}},
		{third, []auth.PublicKey{second}, 0, directory.Removed, nil, nil},
	} {
		n := &directory.Node{Former: x.former, KeySince: x.since, State: x.state}
		n.Key = x.key
		a.set(&directory.Snapshot{Version: uint64(i + 1), Nodes: []*directory.Node{n}, Head: &directory.Head{}, Policy: &directory.Policy{Clients: x.clients}})
		for _, key := range []auth.PublicKey{first, second, third, client} {
			if allowed, _ := a.check(key); allowed != x.allowed[key] {
				t.Errorf("version %d: key %d is allowed: %t", i+1, key[0], allowed)
			}
			if allowed, _ := a.check(key); allowed && a.retired(key) != slices.Contains(x.former, key) {
				t.Errorf("version %d: key %d is retired: %t", i+1, key[0], a.retired(key))
			}
			if got := a.runsCluster(key); got != (key == x.key && x.state == directory.Active) {
				t.Errorf("version %d: key %d gets descriptors before clients: %t", i+1, key[0], got)
			}
		}
	}
}

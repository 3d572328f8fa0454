package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// readOnlyCommands change nothing but the caches in a client's directory. The files that sim
// writes are its report, and user audit undoes its trial logins.
var readOnlyCommands = []string{
	"auth status", "backup ls", "client credentials", "client ls", "config check", "config explain", "config ls", "doctor", "dump", "events", "evidence ls",
	"evidence verify", "group ls", "keyspace describe", "keyspace ls", "lease list", "lease timetolive", "node ls", "operator ls", "plan",
	"proposal show", "receipt verify", "role get", "role list", "sim", "status", "table describe", "table ls", "user audit", "user get",
	"user list", "verify", "version", "watch",
}

// serverCommands serve until they are stopped; see app.server.
var serverCommands = []string{"console", "demo", "gateway", "start"}

const (
	faultPassword = "secret\n"
	faultRecords  = `{"key":"a","value":"1"}` + "\n" + `{"key":"b","value":"2"}` + "\n" + `{"key":"c","value":"3"}` + "\n"
	hexID         = `[0-9a-f]{16}`

	withKey      = "put a 0 $K;"
	withHistory  = withKey + withKey
	withTable    = "table create t --shards 2 $K;"
	withUser     = "user add ann --no-password $K; role add clerk $K;"
	withRoot     = "user add root $K; user grant-role root root $K;"
	withLogin    = withRoot + "auth enable $K; user login root $K;"
	withProposal = "config set view-timeout 2s --propose $T/p $D;"
	withOperator = "keygen operator $T/o --name $N;"
	withParts    = withOperator + "keygen node $T/n --address $A; keygen client $T/c;"
	fromParts    = "init --dir $T/g --from $T/o/public.txt $T/n/public.txt $T/c/public.txt"
	withBackups  = "put a 1 $D; table create t --shards 1 $D; backup $C/series --incremental $D; put a 2 $D; backup $C/series --incremental $D"
	restoreAll   = "restore $C/series --dir $T/new "
	restoreOne   = "restore $C/series --keyspace default --as $N $D "
	giveUp       = " --destroyed 1 --accept-loss --accept-empty $D"

	withEmptiedTable     = "table create t --shards 1 $K; put a 0 --table t $K; del a --table t $K"
	withTombstoneAtQuota = "config set keyspace-quota 0 $D;" + withKey + "del a $K; compaction 3 --physical $K; config set keyspace-quota 1 $D"
)

var faultSuites = []faultSuite{
	{name: "one of each kind", quick: true, start: oneNode, cases: []faultCase{
		{line: "put a 1 $K"},
		{line: "lease grant 3600 $K"},
		{line: "role add clerk $K"},
		{line: "load - $K", stdin: faultRecords},
		{line: "table create t --shards 2 $K"},
		{line: "config set view-timeout 2s $D"},
		{line: "client add --out $T/$N $D"},
		{line: "keygen client $T/c"},
	}},
	{name: "keys", start: oneNode, setup: "put a 1 $D; put b 2 $D; snapshot save $C/db $D", cases: []faultCase{
		{line: "del a $K", setup: withKey},
		{line: "txn $K", stdin: "\nput a 1\n\n\n"},
		{line: "txn -i $K", stdin: "\nput a 1\nput a 1 --keyspace $N-other\n\n\n", setup: withKey + "put a 0 $K-other", locks: true},
		{line: "compaction 3 --physical $K", setup: withHistory},
		{line: "revert --at $W --yes --plan $T/p $K", setup: withKey + "mark; put b 0 $K"},
		{line: "defrag $K", setup: withKey, invisible: true},
		{line: "lease revoke $ID $K", setup: "lease grant 3600 $K", id: hexID},
		{line: "lease keep-alive $ID --once $K", setup: "lease grant 3600 $K", id: hexID, invisible: true},
		{line: "lock --ttl 3600 $K name", setup: withKey, holds: true},
		{line: "elect --ttl 3600 $K name me", setup: withKey, holds: true},
		{line: "restore $C/db $K"},
		{line: "import etcd --snapshot $C/db $K"},
		{line: "bench --seconds 0.05 --rate 40 --callers 1 --keys 2 $K", timed: true},
		{line: "check perf --seconds 0.02 $K", timed: true},
	}},
	{name: "skips", start: oneNode, cases: []faultCase{
		{line: "compaction --current $K", setup: withKey + "del a $K", skips: true},
		{line: "table compact t --keep 0 $K", setup: withEmptiedTable, skips: true},
		{line: "defrag $K", setup: withTombstoneAtQuota, skips: true},
	}},
	{name: "access", start: oneNode, cases: []faultCase{
		{line: "auth enable $K", setup: withRoot},
		{line: "auth disable --user root $K", setup: withLogin},
		{line: "user add ann $K"},
		{line: "user passwd root $K", setup: withRoot},
		{line: "user login root $K", setup: withRoot + "auth enable $K", logsIn: true},
		{line: "user logout root $K", setup: withLogin},
		{line: "user delete ann $K", setup: withUser},
		{line: "user grant-role ann clerk $K", setup: withUser},
		{line: "user revoke-role ann clerk $K", setup: withUser + "user grant-role ann clerk $K"},
		{line: "role delete clerk $K", setup: withUser},
		{line: "role grant-permission clerk read a $K", setup: withUser},
		{line: "role revoke-permission clerk a $K", setup: withUser + "role grant-permission clerk read a $K"},
	}},
	{name: "tables", start: oneNode, cases: []faultCase{
		{line: "load - --table t $K", setup: withTable, stdin: faultRecords},
		{line: "role add clerk --table t $K", setup: withTable},
		{line: "table compact t --history 2h $K", setup: withTable},
		{line: "table upgrade t $K", setup: "table create t --fixed --shards 2 $K"},
		{line: "table compact t --keep 0 $K", setup: withTable + "put a 0 --table t $K; put a 1 --table t $K"},
		{line: "table delete t --yes $K", setup: withTable},
	}},
	{name: "directory", start: oneNode, cases: []faultCase{
		{line: "client revoke $N $D", setup: "client add --out $T/$N $D"},
		{line: "client add --out $T/$N --propose $T/p $D"},
		{line: "operator add $T/o/public.txt $D", setup: withOperator},
		{line: "operator remove $N $D", setup: withOperator + "operator add $T/o/public.txt $D"},
		{line: "operator threshold 1 $D"},
		{line: "proposal sign $T/p $D", setup: withProposal},
		{line: "proposal submit $T/p $D", setup: withProposal + "proposal sign $T/p $D"},
		{line: "keyspace delete $N --yes $D", setup: withKey},
		{line: "keyspace reset-access $N $D", setup: withKey},
	}},
	{name: "nodes", start: oneNode, setup: "node add --address $A --out $T/spare $D", cases: []faultCase{
		{line: "node set 1 --capacity 2 $D"},
		{line: "node set 1 --address $A $D"},
		{line: "node replace 1 --out $T/n $D"},
		{line: "node drain 1 $D"},
		{line: "node remove $ID $D", setup: "node add --address $A --out $T/n $D", id: `(?m) \d+$`},
		{line: "group resize 1 $D"},
		{line: "node add --address $A --out $T/n $D"},
	}},
	{name: "upgrade", start: withSecondMachineVersion, fresh: true, cases: []faultCase{{line: "upgrade --machine 2 $D"}}},
	{name: "moves", start: lostGroup, fresh: true, cases: []faultCase{
		{line: "keyspace move default 1 $D"},
		{line: "move cancel 1 $D", setup: "keyspace move default 1 $D"},
	}},
	{name: "repair", long: true, start: lostGroup, fresh: true, cases: []faultCase{
		{line: "recover condemn 1 $D"},
		{line: "recover --yes" + giveUp},
	}},
	{name: "refounding", long: true, start: lostGroup, fresh: true, cases: []faultCase{
		{line: "recover group 1 --seed $T --members 0" + giveUp, setup: "recover condemn 1 $D"},
	}},
	{name: "exports", start: oneNode, setup: "put a 1 $D", cases: []faultCase{
		{line: "get a --verified --receipt $T/r $D"},
		{line: "history a --receipt $T/r $D"},
		{line: "receipt anchor $T/a $D"},
		{line: "snapshot save $T/db $D"},
		{line: "debug zip $T/z $D"},
		{line: "backup $T/b $D"},
	}},
	{name: "evidence", start: withLiar, cases: []faultCase{
		{line: "evidence show $ID --out $T/e $D", setup: "evidence ls $D", id: hexID},
		{line: "evidence export $T/e $D"},
	}},
	{name: "series", start: oneNode, cases: []faultCase{{line: "backup $T/s --incremental $D"}}},
	{name: "restores", start: oneNode, setup: withBackups, cases: []faultCase{
		{line: "restore $C/series --keyspace default --as $N --yes $D", setup: withKey},
		{line: "restore $C/series --table t --as $N $D"},
		{line: "restore $C/series --table t --as $N --propose $T/p $D"},
		{line: restoreOne + "--cancel", setup: withKey + restoreOne + "--propose $T/p; proposal sign $T/p $D; proposal submit $T/p $D"},
	}},
	{name: "stopped", start: oneNode, offline: true, setup: withBackups, cases: []faultCase{
		{line: "init --dir $T/new --nodes 1"},
		{line: "keygen node $T/n --address $A"},
		{line: "keygen operator $T/o"},
		{line: fromParts, setup: withParts},
		{line: "adopt $T/g/genesis.json $T/n", setup: withParts + fromParts},
		{line: "backup $C/node-0 $T/b"},
		{line: "migrate --from $C/node-0 --dir $T/new"},
		{line: "backup prune $T/s --keep 1", setup: "copy $C/series $T/s"},
	}},
	{name: "survivor", start: twoNodes, offline: true, setup: "put a 1 $D", cases: []faultCase{
		{line: "recover quorum --from $C/node-0 --dir $T/new --yes"},
	}},
	{name: "successors", long: true, start: oneNode, offline: true, setup: withBackups, cases: []faultCase{
		{line: restoreAll + "--operator $C/operator"},
		{line: restoreAll + "--propose $T/p"},
		{line: restoreAll + "--proposal $T/p", setup: restoreAll + "--propose $T/p; proposal sign $T/p --offline --dir $C"},
	}},
}

// stillGenesis describes a cluster that moves nothing by itself, and takes its checkpoints soon.
func stillGenesis(nodes int) *client.Genesis {
	g := testcluster.Genesis(nodes)
	g.Settings, g.Params.QuietTicks = map[string]string{"rebalance": "off"}, 5
	return g
}

func oneNode(t *testing.T) *testcluster.Cluster {
	g := stillGenesis(1)
	g.Settings["table-history"] = "0" // the timer that compacts a shard writes a row on the minute
	return testcluster.Start(t, g, node.Options{})
}

func twoNodes(t *testing.T) *testcluster.Cluster {
	return testcluster.Start(t, stillGenesis(2), node.Options{})
}

// versionedStore is the key-value store with a second version that changes nothing.
type versionedStore struct{ kv.Machine }

func (versionedStore) MachineVersions() (oldest, newest int) { return 1, 2 }

func withSecondMachineVersion(t *testing.T) *testcluster.Cluster {
	return testcluster.Start(t, stillGenesis(1), node.Options{Machine: versionedStore{}})
}

// lostGroup has two groups of one node each. Group 1 owns almost nothing, and does not run.
func lostGroup(t *testing.T) *testcluster.Cluster {
	g := stillGenesis(2)
	g.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Lo: 1, Hi: directory.Space}}}, {ID: 1, Nodes: []int{1}, Ranges: directory.Ranges{{Hi: 1}}}}
	c := testcluster.Create(t, g)
	c.Start(0, node.Options{})
	return c
}

// withLiar has evidence against node 2.
func withLiar(t *testing.T) *testcluster.Cluster {
	g := testcluster.Genesis(4)
	g.Demo = true
	c := testcluster.Create(t, g)
	for id, o := range []node.Options{{}, {}, {Behave: behave("equivocate")}, {}} {
		c.Start(id, o)
	}
	testcluster.Until(t, "evidence", func() bool {
		tagma(t, "", "put", "a", "1", "--dir", c.Dir)
		_, out, _ := tagma(t, "", "evidence", "ls", "--dir", c.Dir)
		return strings.Contains(out, "equivocation")
	})
	return c
}

package cli

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestGrantsOnTheCommandLine(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	for flags, says := range map[string]string{
		"--grant k":                           "must end in",
		"--grant k=read --keyspaces k":        "cannot be used with --grant",
		"--grant k=read --rights write":       "cannot give write",
		"--grant k=write --read-only":         "contradicts",
		strings.Repeat("--grant k=read ", 65): "at most 64",
	} {
		d.expect("", "client add --out $W/none "+flags, exitUsage, says)
	}
	d.expect("", "client add --out $W/none --grant k=read --rights proofs", exitFailed, "reveal all keys")
	d.output("", "client add --out $W/plain")
	d.output("", "client add --out $W/ash --grant reg=read --grant reg:ash/=create")
	list := d.output("", "client ls")
	if !regexp.MustCompile(`(?m)^plain +read,write +\* `).MatchString(list) {
		t.Errorf("a new key has more or less than write:\n%s", list)
	}
	key := regexp.MustCompile(`(?m)^ash +read,create +reg=read,reg:ash/=create +([0-9a-f]{64}) `).FindStringSubmatch(list)[1]
	d.expect("", "client add "+key+" --read-only", exitFailed, "add --grant reg=read --grant reg:ash/=create to keep them")

	const put, remedy = "put ash/1 v --keyspace reg --dir $W/ash", " --grant reg=read --grant reg:ash/=create --grant reg:ash/1=write"
	d.output("", put)
	d.expect("", put, exitFailed, "`tagma client add "+key+remedy+"`")
	d.output("", "client add "+key+remedy)
	d.output("", put)
	d.expect("", "compaction --current --keyspace reg --dir $W/plain", exitFailed, "--grant '*=write' --grant reg=admin")
	d.output("", "client add --out $W/listed --keyspaces reg")
	d.expect("", "put k v --keyspace other --dir $W/listed", exitFailed, "--rights read,write --keyspaces reg,other")
	d.expect("", "get k --keyspace other --dir $W/listed", exitFailed, "--grant reg=write --grant other=read")
}

func TestRightsFlagsInOtherClusters(t *testing.T) {
	o := rightsFlags{rights: []string{"admin"}}
	if x, err := o.client(protocol.OldestServed); err != nil || x.Rights != directory.AdminAt(protocol.OldestServed) {
		t.Errorf("before the upgrade, admin gives %v, %v", x.Rights.Names(), err)
	}
	o = rightsFlags{grants: []string{"k:p=write"}, wholeKeyspaces: true}
	if _, err := o.client(protocol.Newest); !errors.Is(err, directory.ErrWholeKeyspaces) {
		t.Errorf("a prefix for another machine: %v", err)
	}
}

func TestOnlyTheFirstKeyOfOneOrganisationHasAdmin(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, line := range []string{"node n --address a.example:7400", "operator o1", "operator o2", "client c1", "client c2"} {
		expectExit(t, exitDone, "", "keygen "+line)
	}
	for _, c := range []struct {
		flags, genesis string
		admins         int
	}{
		{"--dir one --nodes 4 --clients 2 --organisations a", "one/client", 1},
		{"--dir two --nodes 4 --clients 2 --organisations a,b", "two/client", 0},
		{"--dir own --from n o1 c1 c2", "own", 1},
		{"--dir shared --from n o1 o2 c1 c2", "shared", 0},
	} {
		expectExit(t, exitDone, "", "init "+c.flags)
		g, err := client.ReadGenesis(c.genesis + "/" + client.GenesisFile)
		if err != nil {
			t.Fatal(err)
		}
		f, err := files.Founding(g)
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range f.Policy.Clients {
			if first := slices.Index(g.Clients, x.Key.String()) < c.admins; x.Has(directory.Admin) != first || !x.Has(directory.FounderRights) {
				t.Errorf("after init %s, %s has %v", c.flags, x.Name, x.Rights.Names())
			}
		}
	}
}

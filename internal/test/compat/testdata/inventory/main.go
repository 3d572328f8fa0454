// Command inventory prints what a cluster stores, in a form that does not depend on where the data lies.
// It is built with the last release to record a fixture, and with this tree to compare.
//
//	inventory [-rows] [-keyspaces LIST] TAGMA CLIENT-DIR
//
// Lists of keys and changes appear as their length and digest. With -rows they appear whole, which shows a difference.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

var (
	wholeRows = flag.Bool("rows", false, "print every key and change")
	given     = flag.String("keyspaces", "", "the keyspaces of a cluster that was stored at protocol 1, which has no list of them, nor settings")

	ctx        = context.Background()
	everything = kv.Interval{Key: []byte{0}, End: []byte{0}}
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func ask[R kv.Reply](c *client.Client, op kv.Op) R { return must(c.Execute(ctx, op)).Reply.(R) }

// query returns the JSON of a command.
func query[Answer any](command ...string) (answer Answer) {
	cmd := exec.Command(flag.Arg(0), append(command, "--dir", flag.Arg(1), "--timeout", "1m", "-w", "json")...)
	cmd.Stderr = os.Stderr
	check(json.Unmarshal(must(cmd.Output()), &answer))
	return answer
}

func main() {
	flag.Parse()
	c := must(client.Open(client.Options{Dir: flag.Arg(1), Timeout: time.Minute}))
	defer c.Close()
	names := strings.Split(*given, ",")
	if *given == "" {
		printPolicy()
		printNodes()
		names = listKeyspaces()
	}
	for _, name := range names {
		if home, isIndex := strings.CutSuffix(name, "/tables"); isIndex {
			for _, table := range must(c.Keyspace(home).Tables(ctx)) {
				printTable(c.Keyspace(home), home, table)
			}
		} else if !strings.Contains(name, "/tables/") {
			printKeyspace(c.Keyspace(name), name)
		}
	}
}

// listKeyspaces leaves out the hidden target of an unfinished restore.
func listKeyspaces() (names []string) {
	type keyspace struct {
		Name     string
		Deleting bool
	}
	for _, k := range query[struct{ Keyspaces []keyspace }]("keyspace", "ls").Keyspaces {
		if !k.Deleting {
			names = append(names, k.Name)
		}
	}
	slices.Sort(names)
	return names
}

func printPolicy() {
	settings := query[struct{ Settings map[string]string }]("config", "ls").Settings
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Printf("setting %s=%s\n", name, settings[name])
	}
	type holder struct {
		Name, Key         string
		Rights, Keyspaces []string
	}
	var lines []string
	for _, x := range query[struct{ Clients []holder }]("client", "ls").Clients {
		lines = append(lines, fmt.Sprintf("client %s: key %.16s, rights %v in %v", x.Name, x.Key, x.Rights, x.Keyspaces))
	}
	governance := query[struct {
		Threshold int
		Operators []holder
	}]("operator", "ls")
	for _, x := range governance.Operators {
		lines = append(lines, fmt.Sprintf("operator %s: key %.16s, threshold %d", x.Name, x.Key, governance.Threshold))
	}
	fmt.Println(strings.Join(slices.Sorted(slices.Values(lines)), "\n"))
}

func printNodes() {
	type node struct {
		ID            int
		Address, Zone string
	}
	for _, n := range query[struct{ Nodes []node }]("node", "ls").Nodes {
		fmt.Printf("node %d: %s, zone %q\n", n.ID, n.Address, n.Zone)
	}
}

// printKeyspace prints nothing for a keyspace that was never written, because a failed transaction can leave its name in the list.
func printKeyspace(c *client.Client, name string) {
	c = asRoot(c)
	keys, revision := listKeys(c)
	if revision == 1 {
		return
	}
	changes := listChanges(c, revision)
	fmt.Printf("keyspace %s: revision %d, %s, %s\n", name, revision, summarise("keys", keys), summarise("changes", changes))
	for _, id := range ask[kv.LeasesReply](c, kv.Leases{}).IDs {
		lease := ask[kv.LeaseReply](c, kv.TimeToLive{ID: id, Keys: true})
		fmt.Printf("  lease %x: %d s on %q\n", id, lease.TTL, lease.Keys)
	}
	if ask[kv.AccessReply](c, kv.Access{Do: kv.AccessStatus}).Enabled {
		fmt.Println("  authentication is enabled")
	}
	for _, user := range ask[kv.AccessReply](c, kv.Access{Do: kv.UserList}).Names {
		roles := ask[kv.AccessReply](c, kv.Access{Do: kv.UserGet, User: user}).Names
		fmt.Printf("  user %s: roles %v\n", user, roles)
	}
	for _, role := range ask[kv.AccessReply](c, kv.Access{Do: kv.RoleList}).Names {
		fmt.Printf("  role %s\n", role)
		for _, p := range ask[kv.AccessReply](c, kv.Access{Do: kv.RoleGet, Role: role}).Permissions {
			fmt.Printf("    from %q to %q: read %t, write %t\n", p.Key, p.End, p.Read, p.Write)
		}
	}
}

// asRoot acts as root if the keyspace needs a user. If the stored login has ended, it logs in and says so on standard error.
func asRoot(c *client.Client) *client.Client {
	key := []byte("any")
	if _, _, err := c.Get(ctx, key); !errors.Is(err, kv.CodeNoUser) {
		check(err)
		return c
	}
	if _, _, err := c.As(kv.Root).Get(ctx, key); errors.Is(err, kv.CodeNotLoggedIn) {
		fmt.Fprintln(os.Stderr, "a login has ended")
		must(c.Login(ctx, kv.Root, "root-password"))
	}
	return c.As(kv.Root)
}

// printTable joins the shards, because one cluster may finish a split that another abandons. Their keys keep their revisions.
// The rows of a DynamoDB table are its schema, items, index entries and tokens.
func printTable(c *client.Client, home, name string) {
	table := must(c.Table(ctx, name))
	listKeys(table) // a split may wait for a transaction, as this does
	var keys, changes []string
	for _, s := range must(table.Shards(ctx)) {
		shard := c.Keyspace(s.Keyspace)
		present, revision := listKeys(shard)
		keys, changes = append(keys, present...), append(changes, listChanges(shard, revision)...)
	}
	slices.Sort(keys)
	slices.Sort(changes)
	// From protocol 8 on, history is dated, and so expires while a fixture is stored. Earlier versions refuse the question.
	if h, err := table.History(ctx); err == nil && h.Period != 0 && h.Period != client.KeepForever {
		changes = nil
	}
	layout := table.Layout()
	fmt.Printf("table %s/%s: ID %s, %d shards at first, separator %q, %s, %s\n",
		home, name, table.ID(), layout.Shards, layout.RouteSeparator, summarise("keys", keys), summarise("changes", slices.Compact(changes)))
}

// pager is a keyspace or a table.
type pager interface {
	Pages(context.Context, kv.Range, func(kv.RangeReply, int64) error) error
}

func listKeys(from pager) (keys []string, revision int64) {
	check(from.Pages(ctx, kv.Range{Interval: everything}, func(page kv.RangeReply, at int64) error {
		for _, p := range page.KVs {
			keys = append(keys, describe(p))
		}
		revision = at
		return nil
	}))
	return keys, revision
}

// listChanges returns the history that is not compacted.
func listChanges(c *client.Client, to int64) (changes []string) {
	for from := (kv.Position{Revision: 1}); from.Revision <= to; {
		result, err := c.Execute(ctx, kv.Changes{From: from, To: to})
		if errors.Is(err, kv.CodeCompacted) {
			from = kv.Position{Revision: result.Compacted}
			continue
		}
		check(err)
		reply := result.Reply.(kv.ChangesReply)
		for _, e := range reply.Events {
			changes = append(changes, fmt.Sprintf("%s, deleted %t", describe(e.KV), e.Deleted))
		}
		from = reply.Next
	}
	return changes
}

func describe(p kv.KV) string {
	return fmt.Sprintf("%q=%q: created %d, modified %d, version %d, lease %x", p.Key, p.Value, p.Create, p.Mod, p.Version, p.Lease)
}

func summarise(what string, rows []string) string {
	text := strings.Join(rows, "\n\t")
	if *wholeRows {
		return fmt.Sprintf("%s:\n\t%s\n", what, text)
	}
	digest := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%d %s (%x)", len(rows), what, digest[:8])
}

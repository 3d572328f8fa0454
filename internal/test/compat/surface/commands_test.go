package surface

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

func (o *observer) cli() testcluster.CLI {
	return testcluster.NewCLI(o.t, o.tagma, "TAGMA_DIR=.", "TAGMA_TIMEOUT=2m").In(o.dir)
}

func inJSON(line string, more ...string) []string {
	return append(strings.Fields("-w json "+line), more...)
}

// run observes a command's exit code and JSON. Arguments that vary go in more.
func (o *observer) run(stdin, line string, more ...string) []byte {
	r := o.cli().Stdin(stdin).Run(inJSON(line, more...)...)
	if r.Code != 0 {
		o.t.Logf("%s: exit code %d %s", line, r.Code, r.Stderr)
	}
	o.add("%s: exit %d", line, r.Code)
	o.fields(line, []byte(r.Stdout))
	o.fields(line+" (stderr)", []byte(r.Stderr))
	return []byte(r.Stdout)
}

func (o *observer) each(lines ...string) {
	for _, line := range lines {
		o.run("", line)
	}
}

// first observes only the first line that a command prints, and then ends it.
func (o *observer) first(line string) {
	p := o.cli().Start(inJSON(line)...)
	o.fields(line, []byte(p.Stdout.Next()))
	_ = p.Stop(os.Interrupt) // it may have ended by itself
}

// fill writes the keys, the lease and the users that the other observations read. It observes nothing.
func (o *observer) fill() {
	o.awaitHealth()
	run := func(cli testcluster.CLI, lines ...string) {
		for _, line := range lines {
			cli.Output(strings.Fields(line)...)
		}
	}
	lease := strings.Fields(o.cli().Output("lease", "grant", "9000000000"))[1]
	run(o.cli(), "put greeting one", "put greeting two", "put greeting three", "put deleted soon", "del deleted", "compaction 3", "put leased kept --lease "+lease)
	run(o.cli().Stdin("\x00\xff\n\x80"), "put binary")
	run(o.cli().Stdin("\nput pair/a 1\nput pair/b 2\n\n"), "txn", "put last acknowledged")
	run(o.cli().Env("TAGMA_KEYSPACE=shop").Stdin("root-password\n"), "user add root", "role add root", "user grant-role root root", "auth enable", "user login root")
}

// awaitSignedEvidence writes until a liar is caught, and returns the ID of the evidence.
func (o *observer) awaitSignedEvidence() (id string) {
	testcluster.Await(o.t, func() error {
		var list struct{ Evidence []struct{ ID, Class string } }
		put := o.cli().Run(inJSON("put provoke votes")...).Err()
		out := o.cli().Run(inJSON("evidence ls")...).Stdout // its exit code is observed below
		err := json.Unmarshal([]byte(out), &list)
		for _, e := range list.Evidence {
			if id = e.ID; e.Class == "signed" {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("no signed evidence in %s", out), put, err)
	})
	return id
}

func (o *observer) evidenceCommands() {
	o.run("", "evidence show --out item", o.awaitSignedEvidence())
	o.each("evidence ls", "evidence verify item", "status")
}

func (o *observer) keyCommands() {
	o.each("put greeting four --prev-kv", "get leased --from-key --limit 1", "del last --prev-kv", "dump", "get a --rev 1", "get")
	o.run("\nput a 1\nget a\ndel pair/a\n\n", "txn")
	o.run(`{"key":"b","value":"2"}`+"\n"+`{"key64":"/w==","value64":"/w=="}`+"\n", "load -")
	o.first("watch deleted --rev 6 --prev-kv")
	o.first("lock mutex")
	o.first("elect leader me")
	var lease struct{ ID int64 }
	check(o.t, json.Unmarshal(o.run("", "lease grant 3600"), &lease))
	for _, line := range []string{"put c 3 --lease", "lease timetolive --keys", "lease keep-alive --once", "lease revoke"} {
		o.run("", line, fmt.Sprintf("%x", lease.ID))
	}
	o.each("lease list", "compaction 4", "snapshot save saved.db", "restore saved.db --keyspace copy")
}

func (o *observer) accessCommands() {
	run := func(lines ...string) {
		for _, line := range lines {
			o.run("bob-password\n", line, "--keyspace", "shop", "--user", "root")
		}
	}
	run("user add bob", "user passwd bob", "role add writer", "role grant-permission writer write a b", "user grant-role bob writer",
		"user get bob", "user list", "role get writer", "role list", "auth status")
	o.run("bob-password\n", "user login bob", "--keyspace", "shop")
	o.run("", "user logout bob", "--keyspace", "shop")
	run("user revoke-role bob writer", "role revoke-permission writer a b", "role delete writer", "user delete bob", "auth disable")
	o.run("", "auth enable", "--keyspace", "shop")
}

// operatorCommands expects node 2 to be down.
func (o *observer) operatorCommands() {
	o.first("bench --seconds 1 --callers 1 --rate 20")
	o.first("check perf --seconds 1") // its exit code depends on the machine
	o.each("node ls", "node replace 2")
}

// offlineCommands expects all nodes to be down.
func (o *observer) offlineCommands() {
	o.each("version", "config explain", "config check .", "init --dir new --nodes 4", "backup node-0 saved", "verify saved",
		"restore saved --dir restored", "sim --runs 1 --nodes 4 --tier model --messages 500")
	o.run("", "recover quorum --from node-0 --from node-1 --operator operator --dir recovered --yes", "--rehearsal")
}

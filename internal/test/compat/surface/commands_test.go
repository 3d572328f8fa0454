package surface

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/tagma-db/tagma/internal/test/compat"
)

func (o *observer) command(line string, more ...string) *exec.Cmd {
	cmd := exec.CommandContext(o.t.Context(), o.tagma, append(strings.Fields("-w json "+line), more...)...)
	cmd.Dir, cmd.Env = o.dir, append(os.Environ(), "TAGMA_DIR=.", "TAGMA_TIMEOUT=2m")
	return cmd
}

// run observes a command's exit code and JSON. Arguments that vary go in more.
func (o *observer) run(stdin, line string, more ...string) []byte {
	var stderr bytes.Buffer
	cmd := o.command(line, more...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		o.t.Logf("%s: %v %s", line, err, &stderr)
	}
	o.add("%s: exit %d", line, cmd.ProcessState.ExitCode())
	o.fields(line, out)
	o.fields(line+" (stderr)", stderr.Bytes())
	return out
}

func (o *observer) each(lines ...string) {
	for _, line := range lines {
		o.run("", line)
	}
}

// first observes only the first line that a command prints, and then ends it.
func (o *observer) first(line string) {
	cmd := o.command(line)
	cmd.Stderr = o.t.Output()
	stdout, err := cmd.StdoutPipe()
	check(o.t, errors.Join(err, cmd.Start()))
	out, err := bufio.NewReader(stdout).ReadBytes('\n')
	_ = cmd.Process.Signal(os.Interrupt) // it may have ended by itself
	_ = cmd.Wait()
	check(o.t, err)
	o.fields(line, out)
}

func (o *observer) evidenceCommands() {
	var id string
	compat.Eventually(o.t, func() error {
		var list struct{ Evidence []struct{ ID, Class string } }
		put := o.command("put provoke votes").Run()
		out, _ := o.command("evidence ls").Output() // its exit code is observed below
		err := json.Unmarshal(out, &list)
		for _, e := range list.Evidence {
			if id = e.ID; e.Class == "signed" {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("no signed evidence in %s", out), put, err)
	})
	o.run("", "evidence show --out item", id)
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

func (o *observer) offlineCommands() {
	o.dir = compat.Unpack(o.t, compat.Clean)
	o.each("version", "config explain", "config check .", "init --dir new --nodes 4", "backup node-0 saved", "verify saved",
		"restore saved --dir restored", "recover quorum --from node-0 --from node-1 --operator operator --dir recovered --yes",
		"sim --runs 1 --nodes 4 --tier model --messages 500")
}

//go:build unix

package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestFormats pins what etcdctl prints for the same, but for member_id, raft_term and a
// few fields that are always empty.
func TestFormats(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	ids := regexp.MustCompile(`\b[0-9a-f]{15,16}\b|\b\d{16,20}\b`)
	lease := strings.Fields(c.ok("", "lease", "grant", "6000"))[1]
	c.ok("", "put", "--lease", lease, "a/1", "one")
	c.ok("", "put", "a/1", "two")
	c.ok("", "del", "a/1")
	c.ok("", "put", "--lease", lease, "a/2", "x")
	for _, line := range []string{"role add clerk", "role grant-permission clerk read a/ --prefix", "role grant-permission clerk readwrite b", "role grant-permission clerk write c --from-key",
		"user add ann --no-password", "user grant-role ann clerk"} {
		c.ok("", strings.Fields(line)...)
	}
	const header = `"header":{"cluster_id":ID,"revision":5}`
	const fields = "\"ClusterID\" : ID\n\"Revision\" : 5\n"
	const write = "\nput a/3 y\nget a/3\n"
	for _, x := range []struct{ line, stdin, want string }{
		{"role get clerk -w json", "", `{` + header + `,"perm":[{"key":"YS8=","range_end":"YTA="},{"permType":2,"key":"Yg=="},{"permType":1,"key":"Yw==","range_end":"AA=="}]}` + "\n"},
		{"role get clerk -w fields", "", fields + "\"PermType\" :  READ\n\"Key\" : \"a/\"\n\"RangeEnd\" : \"a0\"\n\"PermType\" :  READWRITE\n\"Key\" : \"b\"\n\"RangeEnd\" : \"\"\n" +
			"\"PermType\" :  WRITE\n\"Key\" : \"c\"\n\"RangeEnd\" : \"\\x00\"\n"},
		{"role list -w fields", "", fields + "\"Roles\" : \"clerk\"\n"},
		{"role list -w json", "", `{` + header + `,"roles":["clerk"]}` + "\n"},
		{"user get ann -w json", "", `{` + header + `,"roles":["clerk"]}` + "\n"},
		{"user list -w json", "", `{` + header + `,"users":["ann"]}` + "\n"},
		{"user grant-role ann clerk -w fields", "", fields},
		{"auth status -w json", "", `{` + header + `,"authRevision":7}` + "\n"},
		{"lease list -w json", "", `{"cluster_id":ID,"revision":5,"leases":[{"id":ID}]}` + "\n"},
		{"lease list -w fields", "", fields + "\"ID\" : ID\n"},
		{"lease timetolive 123 -w json", "", `{"cluster_id":ID,"revision":5,"id":291,"ttl":-1,"granted-ttl":0,"keys":null}` + "\n"},
		{"lease timetolive --keys LEASE -w json", "", `{"cluster_id":ID,"revision":5,"id":ID,"ttl":5___,"granted-ttl":6000,"keys":["YS8y"]}` + "\n"},
		{"lease timetolive --keys LEASE -w fields", "", fields + "\"ID\" : ID\n\"TTL\" : 5___\n\"GrantedTTL\" : 6000\n\"Key\" : \"a/2\"\n"},
		{"lease keep-alive --once LEASE -w json", "", `{"cluster_id":ID,"revision":5,"ID":ID,"TTL":6000}` + "\n"},
		{"lease grant 60 -w fields", "", fields + "\"ID\" : ID\n\"TTL\" : 60\n"},
		{"compaction 2 -w fields", "", fields},
		{"txn -w fields", write, "\"ClusterID\" : ID\n\"Revision\" : 6\n\"Succeeded\" : true\n\"ClusterID\" : 0\n\"Revision\" : 6\n\"ClusterID\" : 0\n\"Revision\" : 6\n" +
			"\"Key\" : \"a/3\"\n\"CreateRevision\" : 6\n\"ModRevision\" : 6\n\"Version\" : 1\n\"Value\" : \"y\"\n\"Lease\" : 0\n\"More\" : false\n\"Count\" : 1\n"},
	} {
		got := ids.ReplaceAllString(c.ok(x.stdin, strings.Fields(strings.ReplaceAll(x.line, "LEASE", lease))...), "ID")
		got = regexp.MustCompile(`("ttl":|"TTL" : )5\d{3}\b`).ReplaceAllString(got, "${1}5___")
		if got != x.want {
			t.Errorf("tagma %s\n%swant\n%s", x.line, got, x.want)
		}
	}
	for format, want := range map[string]string{
		"json":   `{"Header":{"cluster_id":ID,"revision":4},"Events":[{"type":1,"prev_kv":{"key":"YS8x","create_revision":2,"mod_revision":3,"version":2,"value":"dHdv"},"kv":{"key":"YS8x","mod_revision":4}}]}`,
		"fields": "\"ClusterID\" : ID\n\"Revision\" : 4\n\"Type\" : DELETE\n\"PrevKey\" : \"a/1\"\n\"PrevCreateRevision\" : 2\n",
	} {
		printed := c.cli().Start("watch", "a/1", "--rev", "4", "--prev-kv", "-w", format).Stdout
		for line := range strings.Lines(want) {
			if got := ids.ReplaceAllString(printed.Next(), "ID"); got != strings.TrimSuffix(line, "\n") {
				t.Errorf("watch -w %s: %s, not %s", format, got, line)
			}
		}
	}
}

// TestRefusedFormats: a format that a command does not have is refused before anything is
// done.
func TestRefusedFormats(t *testing.T) {
	for _, line := range []string{"lease grant 60 -w table", "watch a -w table", "role list -w table", "user get ann -w table", "status -w fields", "dump -w table"} {
		code, _, stderr := tagma(t, "", strings.Fields(line)...)
		_, format, _ := strings.Cut(line, "-w ")
		if code != exitUsage || !strings.Contains(stderr, "has no output format "+format+"; choose") {
			t.Errorf("%s: exit %d: %s", line, code, stderr)
		}
	}
}

package clients

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestEtcdctl gives each command of testdata/etcdctl.txt to etcdctl, for an etcd and for
// a Tagma cluster.
func TestEtcdctl(t *testing.T) {
	ctl := etcdTool(t, "etcdctl")
	script, err := os.ReadFile("testdata/etcdctl.txt")
	if err != nil {
		t.Fatal(err)
	}
	sides := []*side{{ctl: ctl, address: startEtcd(t)}, {ctl: ctl, address: startTagma(t)}}
	count := 0
	for line := range strings.Lines(string(script)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		count++
		want, got := sides[0].run(t, line), sides[1].run(t, line)
		if want != got {
			t.Errorf("etcdctl %s\netcd:\n%s\ntagma:\n%s", line, want, got)
		}
	}
	if count < 80 {
		t.Errorf("only %d commands", count)
	}
}

// side is a server to which etcdctl talks.
type side struct{ ctl, address, lease string }

var (
	granted = regexp.MustCompile(`^lease (\S+) granted`)
	word    = regexp.MustCompile(`"([^"]*)"|(\S+)`)
	// what differs rightly: who answers, how long it took, and what leases are called
	names = regexp.MustCompile(`(?m)^{"level":"warn".*$|\b\d{17,19}\b|127\.0\.0\.1:\d+|took =? ?\S+|"took":"[^"]*"|"(cluster_id|member_id|raft_term)":\d+,?|"(ClusterID|MemberID|RaftTerm)" : \d+|\b[0-9a-f]{14,16}\b|remaining\(\d+s\)|"TTL" : \d+`)
)

func (s *side) run(t *testing.T, line string) string {
	line, input, _ := strings.Cut(line, " < ")
	args := []string{"--endpoints", s.address, "--command-timeout", "15s", "--dial-timeout", "15s"}
	for _, m := range word.FindAllStringSubmatch(strings.ReplaceAll(line, "$LEASE", s.lease), -1) {
		args = append(args, m[1]+m[2])
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.ctl, args...)
	cmd.Stdin = strings.NewReader(strings.ReplaceAll(input, "|", "\n"))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	text := out.String()
	if m := granted.FindStringSubmatch(text); m != nil {
		s.lease = m[1]
	}
	if err != nil {
		text += "\n" + err.Error()
	}
	return names.ReplaceAllString(text, "…")
}

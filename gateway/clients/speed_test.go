package clients

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// threeEtcds runs a cluster of etcd servers and returns its leader.
func threeEtcds(b *testing.B) string {
	server := filepath.Join(filepath.Dir(binary), "etcd")
	if out, err := exec.Command("go", "build", "-o", server, "go.etcd.io/etcd/server/v3").CombinedOutput(); err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	var ports []int
	for range 6 {
		ports = append(ports, testport.Range(b, 1))
	}
	var peers, clients []string
	for i := range 3 {
		peers = append(peers, fmt.Sprintf("m%d=http://127.0.0.1:%d", i, ports[3+i]))
		clients = append(clients, fmt.Sprintf("127.0.0.1:%d", ports[i]))
	}
	for i := range 3 {
		here, peer := "http://"+clients[i], strings.SplitN(peers[i], "=", 2)[1]
		dir := b.TempDir()
		cmd := exec.Command(server, "--name", fmt.Sprintf("m%d", i), "--data-dir", dir, "--log-level", "error",
			"--listen-client-urls", here, "--advertise-client-urls", here, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(peers, ","))
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			cmd.Process.Signal(syscall.SIGTERM)
			cmd.Wait()
		})
	}
	c := open(b, clients...)
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for {
		for _, address := range clients {
			if s, err := c.Status(ctx, address); err == nil && s.Leader == s.Header.MemberId {
				return address
			}
		}
		if ctx.Err() != nil {
			b.Fatal("etcd has no leader")
		}
	}
}

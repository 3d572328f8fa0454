package clients

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// threeEtcds runs a cluster of etcd servers and returns its leader.
func threeEtcds(b *testing.B) string {
	server := filepath.Join(filepath.Dir(binary), "etcd")
	check(b, testenv.Build(".", server, "go.etcd.io/etcd/server/v3"))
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
		testcluster.NewCLI(b, server).Start("--name", fmt.Sprintf("m%d", i), "--data-dir", dir, "--log-level", "error",
			"--listen-client-urls", here, "--advertise-client-urls", here, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(peers, ","))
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
